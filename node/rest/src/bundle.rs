//! Export and import of bundles, streamed.

use std::pin::Pin;
use std::task::{Context, Poll};

use api_types::bundle::{BundleExportReq, BundleReport, BundleWrittenReq};
use bundles::{BundleError, BundleRefusal};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body::{Frame, SizeHint};
use server::Response;
use server::body::Body;
use tokio::sync::mpsc;

use crate::error;
use crate::error::Error;
use crate::request::{ApiRequest, refused_by_system};
use crate::route::Need::Administrator;
use crate::route::{NO_PROJECT, Param, Route, of, post, routes};
use crate::rules::Effect;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "planBundle" => plan(req).await,
        post(Effect::Query, "/mesh/bundles/plan", "mesh", Administrator, "What a bundle would hold, and its size.")
            .takes(of::<BundleExportReq>, &["images/*"]).gives(of::<BundleReport>);
    "exportBundle" => export(req).await,
        post(Effect::Query, "/mesh/bundles/export", "mesh", Administrator, "A signed bundle of records and images, as a tar.")
            .takes(of::<BundleExportReq>, &["images/*"]).file();
    "confirmBundle" => confirm(req).await,
        post(Effect::Maintenance, "/mesh/bundles/written", "mesh", Administrator, "Confirms that a bundle was stored, so that later ones leave its content out.")
            .takes(of::<BundleWrittenReq>, NO_PROJECT).gives(of::<BundleReport>).audited();
    "importBundle" => import(req).await,
        post(Effect::Change, "/mesh/bundles/import", "mesh", Administrator, "Verifies and imports the bundle that is the body of the request.")
            .with(&[Param::flag("dry_run")]).gives(of::<BundleReport>).takes_file();
};

/// Rejects forwarded requests, because sites exchange only small, complete responses.
fn check_direct(req: &ApiRequest<'_>) -> Result<(), Error> {
    match req.call.through() {
        Some(_) => Err(error::bad_request("bundles can't pass through another site: connect to this site directly")),
        None => Ok(()),
    }
}

async fn plan(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    check_direct(req)?;
    let request = req.read().await?;
    ApiRequest::json(&req.call.services().bundles.plan_bundle(req.administrator()?, request).await?)
}

async fn confirm(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    check_direct(req)?;
    let BundleWrittenReq { id } = req.read().await?;
    ApiRequest::json(&req.call.services().bundles.confirm_bundle(req.administrator()?, &id).await?)
}

async fn export(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    check_direct(req)?;
    let (request, call) = (req.read().await?, req.call);
    let mut stream = call.services().bundles.export_bundle(req.administrator()?, request, &call.id).await?;
    let ((sender, pieces), left, scope) = (mpsc::channel(2), stream.length(), call.app.parts.scope.clone());
    call.app.parts.scope.spawn("export of a bundle", async move {
        let send = async {
            while let Some(piece) = stream.next().await.transpose() {
                let is_last = piece.is_err();
                if sender.send(piece).await.is_err() || is_last {
                    return;
                }
            }
        };
        tokio::select! {
            () = send => {}
            () = scope.stopping() => {}
        }
    });
    let mut response = Response::new(Body::routed(axum::body::Body::new(BundleBody { pieces, left })));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}

async fn import(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    check_direct(req)?;
    let call = req.call;
    let is_dry_run = call.query()?.one("dry_run")?.map_or(Some(false), crate::q::flag);
    let is_dry_run = is_dry_run.ok_or_else(|| error::unprocessable("dry_run must be true or false"))?;
    let mut import = call.services().bundles.import_bundle(req.administrator()?, is_dry_run, &call.id);
    req.body.mark_authorised();
    while let Some(piece) = req.body.next().await? {
        import.feed(piece).await?;
    }
    // The caller may have lost its rights during the upload.
    let permit =
        call.authorizer().permit_administration(&call.principal).map_err(|denied| refused_by_system(call, denied))?;
    ApiRequest::json(&import.finish(&permit).await?)
}

/// The streamed body of a bundle. An error closes the connection, so no client mistakes a truncated file for a whole
/// one.
struct BundleBody {
    pieces: mpsc::Receiver<Result<Bytes, BundleError>>,
    left: u64,
}

impl http_body::Body for BundleBody {
    type Data = Bytes;
    type Error = BundleError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BundleError>>> {
        let piece = std::task::ready!(self.pieces.poll_recv(cx));
        if let Some(Ok(bytes)) = &piece {
            self.left = self.left.saturating_sub(bytes.len() as u64);
        }
        Poll::Ready(piece.map(|piece| piece.map(Frame::data)))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

impl From<BundleError> for Error {
    fn from(error: BundleError) -> Self {
        match error {
            BundleError::Invalid(why) => error::bad_request(why),
            BundleError::Absent(why) => Self::absent("NOT_FOUND", why),
            BundleError::Refused(BundleRefusal::Replayed(_)) => error::conflict(error.to_string()),
            BundleError::Refused(_) => Self::new(StatusCode::BAD_REQUEST, "BUNDLE_REFUSED", error.to_string()),
            BundleError::Mesh(error) => error.into(),
            BundleError::Shelf(error) => error.into(),
            BundleError::Internal(error) => error.into(),
        }
    }
}
