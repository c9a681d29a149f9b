# A build from nothing in another folder gives the same bytes. It builds HEAD: commit first.
source "$REPO/tests/install/lib.sh"

git clone --quiet "$REPO" checkout
platforms=()
for package in "$DIST"/*.deb; do platforms+=(--arch "$(dpkg-deb --field "$package" Architecture)"); done
CARGO_TARGET_DIR=$PWD/target checkout/deploy/build "${platforms[@]}" --out again
diff "$DIST/SHA256SUMS" again/SHA256SUMS
