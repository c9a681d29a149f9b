//! An entry of a directory, with attributes found whatever their letter case.

use std::collections::BTreeMap;

use ldap3::{ResultEntry, SearchEntry};

/// One entry of a search result.
#[derive(Clone, Debug, Default)]
pub(super) struct LdapEntry {
    pub(super) dn: String,
    /// The index, in its session, of the connection that returned it.
    pub(super) connection: usize,
    attributes: BTreeMap<String, Vec<Vec<u8>>>,
}

impl LdapEntry {
    pub(super) fn read(found: ResultEntry, connection: usize) -> Self {
        let SearchEntry { dn, attrs, bin_attrs } = SearchEntry::construct(found);
        // The library sorts values by whether they happen to be UTF-8, as a binary id can be.
        let texts = attrs.into_iter().map(|(name, all)| (name, all.into_iter().map(String::into_bytes).collect()));
        let attributes = texts.chain(bin_attrs).map(|(name, all)| (name.to_ascii_lowercase(), all)).collect();
        Self { dn, connection, attributes }
    }

    #[cfg(test)]
    pub(super) fn with(values: &[(&str, &[u8])]) -> Self {
        let attributes = values.iter().map(|(name, value)| (name.to_ascii_lowercase(), vec![value.to_vec()])).collect();
        Self { attributes, ..Self::default() }
    }

    fn values(&self, attribute: &str) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.attributes.get(&attribute.to_ascii_lowercase()).into_iter().flatten().map(Vec::as_slice)
    }

    pub(super) fn bytes(&self, attribute: &str) -> Option<&[u8]> {
        self.values(attribute).next()
    }

    pub(super) fn texts(&self, attribute: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.values(attribute).filter_map(|value| std::str::from_utf8(value).ok())
    }

    pub(super) fn text(&self, attribute: &str) -> Option<&str> {
        self.texts(attribute).next()
    }

    pub(super) fn number(&self, attribute: &str) -> Option<i64> {
        self.text(attribute)?.parse().ok()
    }
}

/// Bytes as the value in a filter.
pub(super) fn escaped_bytes(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|byte| format!("\\{byte:02x}").into_bytes()).map(char::from).collect()
}
