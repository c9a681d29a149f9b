//! The icons of artifact types. They are built in, so a digest reveals nothing that was pushed.

use std::sync::LazyLock;

use api_types::search::ArtifactIcon;
use base64::Engine as _;
use protocol::Digest;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::Nothing;
use crate::route::{Route, get, of, routes};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "getIcon" => icon(req),
        get("/icons/{digest}", "icon", Nothing, "The picture that the field `icon` of an artifact or accessory names.")
            .gives(of::<ArtifactIcon>);
};

/// The types of artifacts and accessories that share an icon, and its outline. The last is for all others.
const OUTLINES: [(&[&str], &str); 6] = [
    (&["CHART"], "M12 6a6 6 0 1 0 0 12 6 6 0 0 0 0-12M12 2v20M2 12h20M5 5l14 14M19 5 5 19"),
    (&["WASM"], "M3 3h6a3 3 0 0 0 6 0h6v18H3zM7 11l2 7 3-6 3 6 2-7"),
    (&["CNAI", "MODEL"], "M4 6l8 6-8 6M4 6h16l-8 6 8 6H4"),
    (&["SBOM", "sbom.harbor"], "M5 2h14v20H5zM8 7h8M8 12h8M8 17h5"),
    (&["signature.cosign", "signature.notation"], "M12 2 4 5v7c0 5 4 8 8 10 4-2 8-5 8-10V5zM8 12l3 3 5-6"),
    (&[], "M5 2h9l5 5v15H5zM14 2v5h5"),
];

/// The digest and the text of each icon.
static PICTURES: LazyLock<[(String, String); OUTLINES.len()]> = LazyLock::new(|| {
    OUTLINES.map(|(_, outline)| {
        let style = r##"fill="none" stroke="#2f6f9f" stroke-width="1.6" stroke-linejoin="round""##;
        let svg = format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24"><path d="{outline}" {style}/></svg>"#
        );
        (Digest::sha256(svg.as_bytes()).to_string(), svg)
    })
});

/// The digest of the icon of a type of artifact or accessory. Images and plain accessories have none, as in version
/// 0.2.
pub(super) fn digest_of(kind: &str) -> String {
    if matches!(kind, "IMAGE" | "subject.accessory") {
        return String::new();
    }
    let found = OUTLINES.iter().zip(&*PICTURES).find(|((kinds, _), _)| kinds.is_empty() || kinds.contains(&kind));
    found.map(|(_, (digest, _))| digest.clone()).unwrap_or_default()
}

fn icon(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let found = PICTURES.iter().find(|(digest, _)| Some(digest.as_str()) == req.matched.param("digest"));
    let (_, svg) = found.ok_or_else(|| error::not_found("icon"))?;
    let content = base64::engine::general_purpose::STANDARD.encode(svg);
    ApiRequest::json(&ArtifactIcon { content_type: "image/svg+xml".into(), content })
}
