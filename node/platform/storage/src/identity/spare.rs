//! The spare copy of a site's grants, CA and seeds, from which a damaged file is put back at the start.

use serde::{Deserialize, Serialize};

use super::*;
use crate::layout::SPARE;
use crate::state_file::StateFile;

const FILES: [&str; 3] = [MESH, CA, SEEDS];

#[derive(Serialize, Deserialize)]
struct Spare {
    /// Whether other sites have this one's records.
    has_peers: bool,
    texts: [Option<String>; FILES.len()],
}

impl IdentityFiles {
    fn spare_file(&self) -> StateFile {
        StateFile::at(Arc::clone(&self.fs), &self.data, SPARE)
    }

    fn spare(&self) -> Option<Spare> {
        postcard::from_bytes(&self.spare_file().read().ok()??).ok()
    }

    /// The text of a file, unless it is missing, visibly damaged, or only the start of its spare.
    fn sound_text(&self, file: &str, spare: Option<&String>) -> Option<String> {
        let text = self.folder().read(file, |bytes| String::from_utf8(bytes.to_vec()).ok()).ok()??;
        let is_readable = || match file {
            MESH => parse_mesh(text.as_bytes()).is_some(),
            CA => self.ca().is_ok(),
            _ => !text.contains('\0'),
        };
        // People remove lines of the seeds.
        let is_cut = || !(file == SEEDS && text.ends_with('\n')) && spare.is_some_and(|spare| spare.starts_with(&text));
        (spare == Some(&text) || !is_cut() && is_readable()).then_some(text)
    }

    /// Brings the spare up to date. Writes only after a change.
    pub fn keep_spare(&self, has_peers: bool) -> io::Result<()> {
        let (had_peers, old) = self.spare().map(|it| (it.has_peers, it.texts)).unwrap_or_default();
        let texts = std::array::from_fn(|at| self.sound_text(FILES[at], old[at].as_ref()).or_else(|| old[at].clone()));
        if texts == old && has_peers == had_peers {
            return Ok(());
        }
        self.spare_file().write(&protocol::canonical::encode(&Spare { has_peers, texts }))
    }

    /// Whether the site had other sites in its mesh when it last ran; `None` if that is not known.
    #[must_use]
    pub fn had_peers(&self) -> Option<bool> {
        self.spare().map(|spare| spare.has_peers)
    }

    /// Puts damaged and missing files back.
    pub fn repair(&self) -> Result<(), IdentityError> {
        for (file, spare) in FILES.into_iter().zip(self.spare().into_iter().flat_map(|spare| spare.texts)) {
            if let Some(text) = spare.filter(|text| self.sound_text(file, Some(text)).is_none()) {
                tracing::error!(file, "a file in identity/ is damaged or missing: putting its spare copy back");
                self.put(file, &text)?;
            }
        }
        Ok(())
    }
}
