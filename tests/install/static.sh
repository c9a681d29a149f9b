# Both programs are static and serve a push and a pull, arm64 under QEMU with each page size of its kernels.
source "$REPO/tests/install/lib.sh"

shield_machine
serve 5000
image=127.0.0.1:5000/library/portolan:$VERSION
push_own_image "$image"

for platform in amd64:x86_64 arm64:aarch64; do
    arch=${platform%:*}
    mkdir "$arch"
    crane export --platform "linux/$arch" "$image" - | tar -x -C "$arch"
    program=$arch/usr/bin/portolan
    same "$(find "$arch" -type f -executable)" "$program"
    if readelf --program-headers --dynamic "$program" | grep 'INTERP\|NEEDED'; then fail "$arch is not static"; fi
    if grep -caF -e "$REPO/" -e "$HOME/.cargo" -e "$HOME/.rustup" "$program"; then fail "$arch names paths of this machine"; fi
    dpkg-deb --fsys-tarfile "$DIST"/*_"$arch".deb | tar -xO ./usr/bin/portolan | cmp - "$program"
    rpm2archive - <"$(echo "$DIST"/*."${platform#*:}".rpm)" | tar -xzO ./usr/bin/portolan | cmp - "$program"
    same "$(rpm --dbpath "$PWD/rpmdb" -qp --qf '%{ARCH}' "$DIST"/*."${platform#*:}".rpm)" "${platform#*:}"
done

for kib in 4 16 64; do
    port=$((5000 + kib))
    serve $port qemu-aarch64 -p $((kib * 1024)) arm64/usr/bin/portolan
    push 127.0.0.1:$port/shop/app 8M
    pull 127.0.0.1:$port/shop/app
    kill $!
    wait $!
done
