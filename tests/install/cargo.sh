# `cargo install` from a clone and from a URL installs the program and nothing else. Unoptimised, to save time.
source "$REPO/tests/install/lib.sh"

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
from_clone=$(block deploy/README.md 'cargo install' | grep ^cargo)
CARGO_INSTALL_ROOT=$PWD/clone env -C "$REPO" sh -ec "$from_clone --debug"
cargo install --locked --git "file://$REPO" portolan --debug --root url
for root in clone url; do
    same "$(ls $root/bin)" portolan
    $root/bin/portolan version | grep -F "$VERSION"
done
