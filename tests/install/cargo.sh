# `cargo install` from a clone and from a URL installs only the program, which takes a push and serves the pull.
# Unoptimised, to save time.
source "$REPO/tests/install/lib.sh"

# The soak of a release runs meanwhile.
renice 10 $$ >/dev/null
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
from_clone=$(block deploy/README.md 'cargo install' | grep ^cargo)
CARGO_INSTALL_ROOT=$PWD/clone env -C "$REPO" sh -ec "$from_clone --debug"
cargo install --locked --git "file://$REPO" portolan --debug --root url
for root in clone url; do
    same "$(ls $root/bin)" portolan
    $root/bin/portolan version | grep -F "$VERSION"
done

# This check shares the machine's network.
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
serve "$port" url/bin/portolan
push "127.0.0.1:$port/library/app:1"
pull "127.0.0.1:$port/library/app:1"
