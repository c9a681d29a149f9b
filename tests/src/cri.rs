//! The kubelet's calls to a container runtime, as gRPC by curl. Field numbers are those of Kubernetes' `runtime.v1`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::clients::Client;
use crate::wait;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A `NamespaceOption` with `network: NODE`, which needs no network plug-in.
const HOST_NETWORK: [u8; 2] = [1 << 3, 2];

/// A `ContainerStateValue` with `CONTAINER_EXITED`.
const EXITED: [u8; 2] = [1 << 3, 2];

pub(crate) fn is_ready(socket: &Path) -> bool {
    call(socket, "ImageService/ListImages", &[]).is_ok()
}

pub(crate) fn pull(socket: &Path, image: &str, login: Option<(&str, &str)>) -> Result<(), String> {
    let auth = login.map(|(user, password)| field(2, [field(1, user), field(2, password)].concat()));
    call(socket, "ImageService/PullImage", &[field(1, field(1, image)), auth.unwrap_or_default()].concat()).map(drop)
}

pub(crate) fn remove(socket: &Path, image: &str) -> Result<(), String> {
    call(socket, "ImageService/RemoveImage", &field(1, field(1, image))).map(drop)
}

/// Runs an image in a new pod to its end, and returns the first line that it printed.
pub(crate) fn run(socket: &Path, image: &str, pause: &str) -> Result<String, String> {
    wait::until("the pause image", TIMEOUT, || {
        call(socket, "ImageService/ImageStatus", &field(1, field(1, pause))).ok().filter(|status| !status.is_empty())
    });
    let logs = tempfile::tempdir().unwrap();
    let metadata = field(1, [field(1, "pod"), field(2, "uid"), field(3, "default")].concat());
    let pod = [metadata, field(3, logs.path().to_str().unwrap()), field(8, field(2, field(1, HOST_NETWORK)))].concat();
    let linux = field(15, field(2, field(3, HOST_NETWORK)));
    let container = [field(1, field(1, "app")), field(2, field(1, image)), field(11, "log"), linux].concat();
    // A response has the new id as its only field, and later requests begin with the same field.
    let pod_id = call(socket, "RuntimeService/RunPodSandbox", &field(1, &pod))?;
    // A line of the log is `TIME STREAM FLAG TEXT`.
    let first_line = || {
        // containerd fails to remove a pod whose container is just exiting.
        let filter = field(1, field(2, EXITED));
        call(socket, "RuntimeService/ListContainers", &filter).ok().filter(|list| !list.is_empty())?;
        let log = fs::read_to_string(logs.path().join("log")).ok()?;
        log.split_once('\n')?.0.splitn(4, ' ').nth(3).map(str::to_owned)
    };
    let printed =
        call(socket, "RuntimeService/CreateContainer", &[pod_id.clone(), field(2, container), field(3, pod)].concat())
            .and_then(|container_id| call(socket, "RuntimeService/StartContainer", &container_id))
            .and_then(|_| {
                wait::within(TIMEOUT, first_line).ok_or_else(|| "it does not end with a line of output".to_owned())
            });
    call(socket, "RuntimeService/RemovePodSandbox", &pod_id)?;
    printed
}

/// Returns the response's message, or its headers with the error.
fn call(socket: &Path, method: &str, request: &[u8]) -> Result<Vec<u8>, String> {
    let curl = Client::new("curl").leading(&["--unix-socket", &socket.display().to_string()]);
    // The flag for no compression, then the length, then the message.
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    fs::write(curl.file("request"), [&[0], &length[..], request].concat()).unwrap();
    let command = format!(
        "--silent --show-error --http2-prior-knowledge --header content-type:application/grpc --header te:trailers \
         --data-binary @request --dump-header - --output response http://localhost/runtime.v1.{method}"
    );
    let headers = curl.run(&Vec::from_iter(command.split(' '))).everything();
    if !headers.lines().any(|line| line.trim() == "grpc-status: 0") {
        return Err(headers);
    }
    Ok(fs::read(curl.file("response")).unwrap().split_off(1 + length.len()))
}

/// A protobuf field with a string or a message. `number` is at most 15.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let (mut head, mut length) = (vec![number << 3 | 2], content.as_ref().len());
    while length >= 0x80 {
        head.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&head, &[length as u8][..], content.as_ref()].concat()
}
