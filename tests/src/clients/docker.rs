//! The docker command line, speaking to one engine. Owns its home with the credentials.

use std::fs;
use std::path::{Path, PathBuf};

use super::Client;
use crate::{image, node::Registry, process::Finished, tools};

/// The program's name.
pub const PROGRAM: &str = "docker";

/// It has no `RUN`, which would need an emulator for the other platform.
const DOCKERFILE: &str = r#"FROM scratch AS files
ARG TARGETARCH
ADD busybox.tar.gz /
COPY text /platform/$TARGETARCH
FROM scratch
COPY --from=files / /
COPY text /
CMD ["busybox", "cat", "/text"]
"#;

/// docker, bound to one engine and one registry.
#[derive(Debug)]
pub struct Docker {
    client: Client,
    registry: Registry,
}

impl Docker {
    /// Sets docker up for the engine at `socket`, signed out.
    pub fn new(socket: &Path, registry: &Registry) -> Self {
        let client = Client::new(PROGRAM).leading(&["-H", &format!("unix://{}", socket.display())]);
        let plugins = serde_json::json!({ "cliPluginsExtraDirs": [tools::require("docker-buildx").parent()] });
        fs::write(client.file("docker/config.json"), plugins.to_string()).expect("the configuration is written");
        Self { client: client.trusting(registry), registry: registry.clone() }
    }

    /// Its `DOCKER_CONFIG`, which has the credentials and leads to buildx.
    pub fn config(&self) -> PathBuf {
        self.client.file("docker")
    }

    /// Has buildx build and push `REPOSITORY:TAG` for two platforms with provenance, and its cache as the tag
    /// `buildcache`. The image prints `text`, and shares no layer with one of another text. Returns its digest.
    #[track_caller]
    pub fn build(&self, name: &str, text: &str) -> String {
        let context = self.client.file("context");
        fs::create_dir_all(&context).expect("the build context");
        for (file, bytes) in [
            ("Dockerfile", DOCKERFILE.as_bytes()),
            ("busybox.tar.gz", &image::busybox()),
            ("text", format!("{text}\n").as_bytes()),
        ] {
            fs::write(context.join(file), bytes).expect("the build context is written");
        }
        let cache = self.registry.reference(name.split_once(':').expect("a tag").0);
        let cache = format!("type=registry,ref={cache}:buildcache");
        let command = format!(
            "buildx build --push --tag {} --platform linux/amd64,linux/arm64 --provenance mode=max \
             --cache-from {cache} --cache-to {cache},mode=max --metadata-file built context",
            self.registry.reference(name)
        );
        self.client.ok(&Vec::from_iter(command.split(' ')));
        let built: serde_json::Value = serde_json::from_slice(&fs::read(self.client.file("built")).unwrap()).unwrap();
        built["containerimage.digest"].as_str().expect("buildx reports the digest").to_owned()
    }

    /// Signs in; the engine checks the credentials at once.
    pub fn login(&self, user: &str, password: &str) -> Finished {
        self.client.run(&["login", "-u", user, "-p", password, &self.registry.host])
    }

    /// Loads an archive into the engine and gives the image another name at the registry.
    #[track_caller]
    pub fn load(&self, archive: &Path, loaded_as: &str, name: &str) {
        self.client.ok(&["load", "-q", "-i", &archive.display().to_string()]);
        self.client.ok(&["tag", loaded_as, &self.registry.reference(name)]);
    }

    /// Makes an image of the registry whose only layer is a tar file.
    #[track_caller]
    pub fn import(&self, layer: &Path, name: &str) {
        self.client.ok(&["import", &layer.display().to_string(), &self.registry.reference(name)]);
    }

    /// Gives an image of the engine a second name.
    #[track_caller]
    pub fn tag(&self, name: &str, other: &str) {
        self.client.ok(&["tag", &self.registry.reference(name), &self.registry.reference(other)]);
    }

    /// Pushes, success not required.
    pub fn push(&self, name: &str) -> Finished {
        self.client.run(&["push", &self.registry.reference(name)])
    }

    /// Pulls, success not required.
    pub fn pull(&self, name: &str) -> Finished {
        self.client.run(&["pull", &self.registry.reference(name)])
    }

    /// The digests the engine knows an image by in its repository: more than one when it came under several tags.
    #[track_caller]
    pub fn digests(&self, name: &str) -> Vec<String> {
        let digests = self.inspect(name, "{{range .RepoDigests}}{{println .}}{{end}}");
        let repository = name.rsplit_once(':').map_or(name, |(repository, _)| repository);
        let prefix = format!("{}@", self.registry.reference(repository));
        let mut found: Vec<String> =
            digests.lines().filter_map(|line| line.strip_prefix(&prefix).map(str::to_owned)).collect();
        found.sort();
        assert!(!found.is_empty(), "no digest of {name} in {digests:?}");
        found
    }

    /// The image's id in the engine.
    #[track_caller]
    pub fn id(&self, name: &str) -> String {
        self.inspect(name, "{{.Id}}")
    }

    /// The digests of the uncompressed layers.
    #[track_caller]
    pub fn layers(&self, name: &str) -> String {
        self.inspect(name, "{{json .RootFS.Layers}}")
    }

    /// Saves an image as an archive with its files, in the client's home; panics when a layer is not whole.
    #[track_caller]
    pub fn save(&self, name: &str) -> PathBuf {
        let archive = self.client.file("saved.tar");
        self.client.ok(&["save", "-o", &archive.display().to_string(), &self.registry.reference(name)]);
        archive
    }

    /// Runs an image's own command in a container without network, and returns its output.
    #[track_caller]
    pub fn run(&self, name: &str) -> String {
        self.client.ok(&["run", "--rm", "--network=none", &self.registry.reference(name)])
    }

    fn inspect(&self, name: &str, format: &str) -> String {
        self.client.ok(&["image", "inspect", "--format", format, &self.registry.reference(name)])
    }
}
