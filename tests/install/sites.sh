# shellcheck shell=bash
# "The first sites" as printed: a hub and three shops, each a clean Debian with systemd and the package.
# shellcheck source=/dev/null
source "$REPO/tests/install/lib.sh"

page=docs/how-to/first-sites.md
sites=(hq shop-1 shop-2 shop-3)
declare -A init
mapfile -t groups < <(awk -v name="portolan-test-$SRANDOM" '$3 == "cgroup2" || $4 ~ /name=systemd/ { print $2 "/" name }' /proc/mounts)
inside() { nsenter --target "${init[$1]}" --all env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -ec "cd /dist; $2"; }
shut_down() {
    for site in "${!init[@]}"; do inside "$site" 'journalctl -u portolan' >"$site.log"; done
    # shellcheck disable=SC2046 # one word per job
    kill $(jobs -p)
    wait
    find "${groups[@]}" -type d -delete
}
trap shut_down EXIT

shield_machine
ip link add lan up type bridge
for number in "${!sites[@]}"; do echo "192.0.2.1$number ${sites[number]}.example.org"; done >hosts
mount --bind hosts /etc/hosts
for number in "${!sites[@]}"; do
    site=${sites[number]}
    ip netns add "$site"
    ip link add "$site" up master lan type veth peer name eth0 netns "$site"
    printf '%s\n' 'link set lo up' 'link set eth0 up' "address add 192.0.2.1$number/24 dev eth0" | ip -netns "$site" -batch -
    mkdir -p "$site/etc/docker" "${groups[@]/%//$site}"
    tar -xf "$TOOLS/debian.tar" -C "$site" --exclude './dev/*'
    cp hosts "$site/etc/hosts"
    (
        for group in "${groups[@]}"; do echo 0 >"$group/$site/cgroup.procs"; done
        exec systemd-nspawn --quiet --boot --directory "$site" --register=no --keep-unit --link-journal=no --resolv-conf=off \
            --console=pipe --network-namespace-path "/run/netns/$site" --bind-ro "$DIST:/dist"
    ) >"boot-$site.log" 2>&1 &
    eventually pgrep -x -P $! systemd
    init[$site]=$(pgrep -x -P $! systemd)
    eventually inside "$site" 'systemctl is-active multi-user.target'
    inside "$site" "$(way Debian 1)"
done

# A program of this machine, with the network and the Docker settings of a site.
beside() {
    # shellcheck disable=SC2016 # for the inner shell
    DOCKER_HOST=unix://$PWD/$1.sock nsenter "--net=/run/netns/$1" unshare --mount sh -ec \
        'mount --bind "$0/etc/docker" /etc/docker; mount -t tmpfs run /run; exec "$@"' "$@"
}
printed() { block $page "${1%$}" | grep -m 1 -- "$1" | sed "s/shop-2/$site/g"; }

site=hq
inside hq "$(printed 'portolan init')" | grep 'hq serves https://hq.example.org'
inside hq "echo $PASSWORD | $(printed 'user passwd') --password-stdin"
inside hq 'portolan mesh ca' >ca.crt
tar -cf layer.tar -C "$REPO" LICENSE
beside hq env "SSL_CERT_FILE=$PWD/ca.crt" sh -ec "crane auth login hq.example.org -u admin -p $PASSWORD
    crane append --oci-empty-base -f layer.tar -t hq.example.org/library/app:1.2
    crane mutate --set-platform linux/amd64 hq.example.org/library/app:1.2"

mkdir -p /etc/docker
for site in "${sites[@]:1}"; do
    token=$(inside hq "$(printed 'mesh invite')" | grep -o 'portolan-join-1\.\S*' | head -n 1)
    inside "$site" "portolan join $token" | grep "$site serves https://$site.example.org"
    beside "$site" dockerd --bridge=none --iptables=false --data-root "$PWD/docker-$site" --host "unix://$PWD/$site.sock" \
        --pidfile "$PWD/$site.pid" >"dockerd-$site.log" 2>&1 &
    eventually beside "$site" docker version
    refused x509 beside "$site" sh -c "$(printed 'docker pull')"
    inside "$site" "$(printed 'mirror setup docker$')"
    beside "$site" sh -c "$(printed 'docker pull')"
    kill "$(cat "$site.pid")"
done
inside hq 'portolan mesh status' | grep '4 of 4 sites online'
