# Checksums and their signature, the tarball and the SBOM; wrapping gives the same bytes anywhere; what deploy/build refuses.
source "$REPO/tests/install/lib.sh"

(cd "$DIST" && sha256sum --check --quiet SHA256SUMS)
same "$(cut -c67- "$DIST/SHA256SUMS" | sort)" "$(cd "$DIST" && printf '%s\n' portolan* | sort)"

mkdir bin
command=$(way 'any Linux' 1)
env -C "$DIST" sh -ec "${command/\/usr\/local/$PWD}"
same "$(ls bin)" portolan
bin/portolan config validate --config "${PORTOLAN%/*}/node.toml"

sbom=$DIST/portolan-$VERSION-linux-amd64.cdx.json
same "$(jq -r '.metadata.component.hashes[0].content' "$sbom")  -" "$(sha256sum <bin/portolan)"
jq -e '[.components[].name] | index("rustls") and index("redb") and index("svelte") and (index("proptest") | not)' "$sbom"
same "$(tar -tf "$DIST/portolan-$VERSION.tgz" | grep -v /$ | sort)" "$(git -C "$REPO/deploy/chart" ls-files | sed s,^,portolan/, | sort)"
grep -q '^=== .*rustls ' "${PORTOLAN%/*}/THIRD-PARTY-LICENSES"

# A small program does for this; `twice` compiles.
export SOURCE_DATE_EPOCH=1700000000
build=$REPO/deploy/build
export COSIGN_PASSWORD=password
cosign generate-key-pair --output-key-prefix release
"$build" --binary /bin/true --out first --key release.key
(
    umask 077
    mkdir 'other checkout'
    git -C "$REPO" ls-files -zco --exclude-standard ':!tests/fuzz/corpus' |
        tar -C "$REPO" --null -T - --ignore-failed-read -c | tar -C 'other checkout' --touch --no-same-permissions -x
    echo 'password: secret' >'other checkout/deploy/chart/my-values.yaml'
    cp -r first second
    echo outdated >>second/SHA256SUMS
    TZ=Asia/Tokyo 'other checkout/deploy/build' --binary /bin/true --out second
)
diff -r --exclude SHA256SUMS.sig first second
[[ ! -e second/SHA256SUMS.sig ]] || fail "an outdated signature stays"

cp release.pub first
verify=(env -C first bash -c "$(block deploy/README.md 'openssl dgst')")
"${verify[@]}"
"$build" --sign-only --out second --key release.key
openssl dgst -sha256 -verify release.pub -signature second/SHA256SUMS.sig second/SHA256SUMS
touch first/portolan_9_amd64.deb
refused portolan_9_amd64.deb "${verify[@]}"
rm first/portolan_9_amd64.deb
echo changed >>"first/portolan-$VERSION.tgz"
refused "portolan-$VERSION.tgz" "${verify[@]}"
(cd first && sha256sum portolan* >SHA256SUMS)
refused 'Verification failure' "${verify[@]}"
COSIGN_PASSWORD=wrong refused 'decrypt' "$build" --binary /bin/true --out third --key release.key

refused 'not a Linux program' "$build" --binary "$REPO/LICENSE" --out third
refused 'same platform' "$build" --binary /bin/true --binary /bin/false --out third
refused 'not from an earlier build' "$build" --binary /bin/true --out bin
