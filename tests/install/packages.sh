# The .deb and the .rpm in a root without systemd, as in a container: install, replace, remove. `service` has systemd.
source "$REPO/tests/install/lib.sh"

new_root() {
    local programs=(/bin/{sh,cat,grep,rm,rmdir} /usr/bin/install) libraries
    root=$PWD/$1
    mkdir -p "$root"/{dev,etc,var/tmp,var/lib/{dpkg,rpm,portolan}}
    touch "$root"/{dev/null,var/lib/dpkg/status,var/lib/portolan/data}
    mapfile -t libraries < <(ldd "${programs[@]}" | grep -oP '/\S+(?= \(0x)' | sort -u)
    cp --parents --dereference "${programs[@]}" "${libraries[@]}" "$root"
}
left() { (cd "$root" && find . -path ./var/lib/dpkg -prune -o -path '*portolan*' -print | sort | xargs); }

in_dpkg() { dpkg --root "$root" --log /dev/null --force-unsafe-io "$@"; }
in_rpm() { rpm --root "$root" --dbpath /var/lib/rpm --nodeps "$@"; }
install_deb() { in_dpkg -i "$DIST"/*_amd64.deb; }
install_rpm() { in_rpm -U --replacepkgs "$DIST"/*.x86_64.rpm; }
remove_deb() { in_dpkg -r portolan; }
remove_rpm() { in_rpm -e portolan; }
only_data='./var/lib/portolan ./var/lib/portolan/data'

# rpm 6 demands a signature by default. deploy/README.md has the flag for that.
new_root demanding
demanding=(--define '_pkgverify_level all' -U "$DIST"/*.x86_64.rpm)
same "$(in_rpm "${demanding[@]}" 2>&1 | grep -c 'no signature')" 1
grep -qF -- --nosignature "$REPO/deploy/README.md"
in_rpm --nosignature "${demanding[@]}"
cmp "$root/usr/bin/portolan" "$PORTOLAN"

for format in rpm deb; do
    new_root $format
    config=$root/etc/portolan/node.toml
    install_$format
    cmp "$root/usr/bin/portolan" "$PORTOLAN"
    same "$(stat -c '%a %u' "$root/usr/bin/portolan" "$config" "${config%/*}/environment" | xargs)" '755 0 644 0 600 0'
    grep -q '^ExecStart=/usr/bin/portolan serve' "$root/usr/lib/systemd/system/portolan.service"
    remove_$format
    same "$(left)" "$only_data"

    mkdir "${config%/*}"
    echo '# mine' >"$config"
    for step in install install remove; do
        "${step}_$format"
        same "$(<"$config")" '# mine'
    done
done
in_dpkg -P portolan
same "$(left)" "$only_data"
