//! Secrets of a site: passwords, tokens and keys that this node must be able to read again. Any module may store some.
//!
//! A secret is sealed ([`crate::sealed`]) and stored among the node's local values. It is in no record, so no other
//! site receives it. A back-up contains it, because a back-up contains the metadata and the node's key.

use protocol::io::Entropy;

use crate::Store;
use crate::meta::{MetaError, MetaStore};

/// The largest secret, in bytes.
pub const MAX_SECRET: usize = 256 * 1024;

/// A secret's storage key and the binding under which it opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretSlot {
    key: String,
    binding: String,
}

impl SecretSlot {
    /// The slot `name` among the secrets of a `purpose`. A purpose is a word without dots that no other local value starts with,
    /// such as `upstream-login`.
    #[must_use]
    pub fn new(purpose: &'static str, name: &str) -> Self {
        let key = format!("{purpose}.{name}");
        Self { binding: key.clone(), key }
    }

    /// Binds the secret to a text instead of the slot's name, usually to the address it is sent to. It opens only with the same
    /// text, so changing the address at another site does not redirect the secret.
    #[must_use]
    pub fn bound_to(self, binding: impl Into<String>) -> Self {
        Self { binding: binding.into(), ..self }
    }

    /// The write that empties this slot.
    #[must_use]
    pub fn removal(&self) -> SecretWrite {
        (self.key.clone(), None)
    }
}

/// A change of one slot, in the form of [`crate::meta::Amendment::local`], so that it can be committed together with a
/// record.
pub type SecretWrite = (String, Option<Vec<u8>>);

/// An error in storing a secret.
#[derive(Debug, thiserror::Error)]
pub enum SiteSecretError {
    /// It is larger than [`MAX_SECRET`].
    #[error("a secret may have at most {} KiB", MAX_SECRET / 1024)]
    TooLarge,
    /// The metadata store failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The secrets of this site.
#[derive(Clone, Copy, Debug)]
pub struct SiteSecrets<'a>(&'a MetaStore);

impl Store {
    /// The secrets of this site.
    #[must_use]
    pub fn secrets(&self) -> SiteSecrets<'_> {
        SiteSecrets(self.meta())
    }
}

impl SiteSecrets<'_> {
    /// Seals a value and returns the write that stores it. Nothing is written yet.
    ///
    /// # Errors
    /// [`SiteSecretError::TooLarge`].
    pub fn seal(self, entropy: &dyn Entropy, slot: &SecretSlot, value: &[u8]) -> Result<SecretWrite, SiteSecretError> {
        let sealed = (value.len() <= MAX_SECRET).then(|| self.0.sealer().seal(entropy, &slot.binding, value));
        Ok((slot.key.clone(), Some(sealed.flatten().ok_or(SiteSecretError::TooLarge)?)))
    }

    /// Stores or replaces a secret in a transaction of its own.
    pub async fn put(self, entropy: &dyn Entropy, slot: &SecretSlot, value: &[u8]) -> Result<(), SiteSecretError> {
        let write = self.seal(entropy, slot, value)?;
        Ok(self.0.put_locals(vec![write]).await?)
    }

    /// Reads a secret. `None`: the slot is empty, or its value was sealed with another binding or by another node.
    pub fn get(self, slot: &SecretSlot) -> Result<Option<Vec<u8>>, MetaError> {
        let sealed = self.0.local(slot.key.clone())?;
        Ok(sealed.and_then(|sealed| self.0.sealer().open(&slot.binding, &sealed)))
    }

    /// Removes a secret in a transaction of its own.
    pub async fn remove(self, slot: &SecretSlot) -> Result<(), MetaError> {
        self.0.put_locals(vec![slot.removal()]).await
    }

    /// The names of the slots of a purpose that hold a secret.
    pub fn names(self, purpose: &'static str) -> Result<Vec<String>, MetaError> {
        Ok(self.0.locals(format!("{purpose}."))?.into_iter().map(|(name, _)| name).collect())
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;

    use super::*;
    use crate::meta::MetaStore;

    #[tokio::test]
    async fn a_secret_is_stored_sealed_in_no_record_and_opens_only_in_its_slot() {
        let meta = MetaStore::in_memory();
        let (secrets, slot) = (SiteSecrets(&meta), SecretSlot::new("webhook", "7"));
        let records = meta.kept(0, 100).unwrap().0.len();
        secrets.put(&RealEntropy, &slot, b"pa55word").await.unwrap();
        assert_eq!(secrets.get(&slot).unwrap().unwrap(), b"pa55word");
        assert_eq!(secrets.names("webhook").unwrap(), ["7"]);
        assert_eq!(meta.kept(0, 100).unwrap().0.len(), records);

        let stored = meta.local("webhook.7".into()).unwrap().unwrap();
        assert!(!stored.windows(8).any(|part| part == b"pa55word"));
        meta.put_locals(vec![("webhook.8".into(), Some(stored))]).await.unwrap();
        for other in [SecretSlot::new("webhook", "8"), slot.clone().bound_to("https://other.example")] {
            assert_eq!(secrets.get(&other).unwrap(), None, "{other:?}");
        }
        assert!(secrets.put(&RealEntropy, &slot, &vec![0; MAX_SECRET + 1]).await.is_err());
        secrets.remove(&slot).await.unwrap();
        assert_eq!(secrets.get(&slot).unwrap(), None);
    }

    #[tokio::test]
    async fn an_upstream_login_in_the_released_form_opens() {
        let (meta, binding) = (MetaStore::in_memory(), "log in at https://reg.example");
        let sealed = meta.sealer().seal(&RealEntropy, binding, b"login");
        meta.put_locals(vec![("upstream-login.1700.3".into(), sealed)]).await.unwrap();
        let slot = SecretSlot::new("upstream-login", "1700.3").bound_to(binding);
        assert_eq!(SiteSecrets(&meta).get(&slot).unwrap().unwrap(), b"login");
    }
}
