# The packages in a clean Debian with a running systemd: install, start, upgrade under a pull, remove.
source "$REPO/tests/install/lib.sh"

mkdir root
tar -xf "$TOOLS/debian.tar" -C root --exclude './dev/*'
start_docker
# The guest's systemd gets control groups of its own.
mapfile -t groups < <(awk -v name="portolan-test-$SRANDOM" '$3 == "cgroup2" || $4 ~ /name=systemd/ { print $2 "/" name }' /proc/mounts)
mkdir "${groups[@]}"
(
    for group in "${groups[@]}"; do echo 0 >"$group/cgroup.procs"; done
    exec systemd-nspawn --quiet --boot --directory root --register=no --keep-unit --link-journal=no --resolv-conf=off \
        --console=pipe --bind-ro "$DIST:/dist" --bind-ro "${PORTOLAN%/*}:/unpacked"
) >boot.log 2>&1 &
machine=$!
eventually pgrep -x -P $machine systemd
init=$(pgrep -x -P $machine systemd)
inside() { nsenter --target "$init" --all env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -ec "cd /dist; $1"; }
trap 'inside "journalctl -u portolan" >journal.log; kill $machine; wait $machine; find "${groups[@]}" -type d -delete' EXIT
eventually inside 'systemctl is-active multi-user.target'

state() { inside "systemctl show portolan --value -p $1"; }
only_data_is_left() {
    same "$(state ActiveState) $(state LoadState)" 'inactive not-found'
    same "$(find root -name '*portolan*' ! -name portolan-service -prune -printf '/%P\n' | xargs)" /var/lib/portolan
    inside 'rm /var/lib/portolan/meta.redb; rm -rf /var/lib/portolan /var/lib/portolan-service'
}
# Debian's rpm does not know that the shell and coreutils are there.
declare -A install=([deb]=$(way Debian 1) [rpm]="$(way Fedora 1) --nodeps --replacepkgs")
declare -A remove=([deb]='dpkg -P portolan' [rpm]='rpm -e portolan')

# The way of deploy/README.md.
start=$SECONDS
inside "${install[deb]}"
inside "cd /tmp; echo \$\$ >pid; exec $(way Debian 2)" >serve.log 2>&1 &
first_pull serve.log $start package
inside "kill \$(cat /tmp/pid)"
wait $!
inside "rm -r /tmp/portolan-data; ${remove[deb]}"

# Replaces the package while Docker pulls over a slow line; sets `away` to the time from stop to ready, in ms.
replace_under_a_pull() {
    local image=127.0.0.1:5000/library/large before puller
    push $image 32M
    before=$(state MainPID)
    tc qdisc add dev lo root tbf rate 4mbit burst 128k latency 10ms
    docker pull $image >pull.log 2>&1 &
    puller=$!
    eventually sh -c 'find docker/tmp -name "GetImageBlob*" -size +64k | grep .'
    inside "${install[$1]}"
    tc qdisc del dev lo root
    wait $puller
    grep Retrying pull.log
    [[ $(state MainPID) != "$before" ]]
    away=$(inside 'journalctl --sync; journalctl -u portolan -o short-unix' |
        awk '/Stopping portolan/ { down = $1 } /Portolan is at/ { up = $1 } END { printf "%d", (up - down) * 1000 }')
    echo "measured: away for $away ms while the .$1 was replaced"
    ((away > 0))
}

for format in deb rpm; do
    # Systems with rpm do not have it.
    [[ $format == deb ]] || mv root/usr/bin/deb-systemd-invoke .
    inside "${install[$format]}; ${install[$format]}"
    same "$(state ActiveState) $(state UnitFileState)" 'inactive disabled'
    inside 'systemctl enable --now portolan'
    ready
    same "$(inside "stat -c %u /proc/$(state MainPID)")" "$(state UID)"
    (($(state UID) > 0))
    eventually inside "journalctl _PID=$(state MainPID) | grep ' password  '"
    login 5000 "$(password_in attempt.log)"
    inside 'portolan project create shop'
    push 127.0.0.1:5000/shop/app
    replace_under_a_pull $format
    same "$(state UnitFileState)" enabled
    pull 127.0.0.1:5000/shop/app
    inside "${remove[$format]}"
    only_data_is_left
done
mv deb-systemd-invoke root/usr/bin/

# The first site: a failed command leaves the service off. A node without its disk does not start, and returns with it.
inside "${install[deb]}"
refused 'name' inside 'portolan init "h q" --address 127.0.0.1'
same "$(state ActiveState) $(state UnitFileState) $(find root/var/lib -maxdepth 1 -name 'portolan*')" 'inactive disabled '
refused 'invitation' inside "portolan join portolan-join-1.x"
COSIGN_PASSWORD='' cosign generate-key-pair --output-key-prefix root/root/release
printf '%s\n' "PORTOLAN_ADMIN_PASSWORD=$PASSWORD" PORTOLAN__UPGRADE__TRIAL=2s >root/etc/portolan/environment
inside 'portolan init hq --address 127.0.0.1 --upgrade-keys /root/release.pub' | grep 'hq serves https://127.0.0.1'
inside 'portolan mesh ca' >ca.crt

# It upgrades itself to the release's own image, under a newer label, and goes back from a program that exits.
publish() {
    local -x SSL_CERT_FILE=$PWD/ca.crt COSIGN_PASSWORD=''
    crane mutate "127.0.0.1:443/system/portolan:$VERSION" -t "127.0.0.1:443/system/portolan:$1" -l "org.opencontainers.image.version=$1" "${@:2}"
    cosign sign --yes --key root/root/release.key --use-signing-config=false --tlog-upload=false "127.0.0.1:443/system/portolan:$1"
}
inside 'portolan project create system'
login 443 "$PASSWORD"
skopeo copy --dest-tls-verify=false --dest-creds "admin:$PASSWORD" "oci-archive:$DIST/portolan-$VERSION.oci.tar" \
    "docker://127.0.0.1:443/system/portolan:$VERSION"
publish 9.1.0
inside 'portolan tag add system/portolan:9.1.0 stable; portolan tag move system/portolan:stable --to 9.1.0 --wait'
inside "ls -l /proc/[0-9]*/exe 2>/dev/null | grep /var/lib/portolan/programs/"
mkdir -p broken/usr/bin
printf '#!/bin/sh\ncase "$*" in *--check*) exit 0 ;; esac\nexit 3\n' >broken/usr/bin/portolan
tar -cf broken.tar -C broken usr
publish 9.2.0 --append broken.tar
refused '9.2.0 exited with 3' inside 'portolan tag move system/portolan:stable --to 9.2.0 --wait || { sleep 1; portolan status; false; }'
inside 'systemctl restart portolan'
eventually inside 'portolan status | grep "9.1.0 is confirmed"'
same "$(state NRestarts) $(inside 'journalctl -u portolan | grep -c -e "stopped at once" -e "Failed with" || true')" '0 0'
: >root/etc/portolan/environment

inside 'systemctl stop portolan; mkdir -p /var/lib/private; mv /var/lib/portolan /var/lib/private/portolan
    mount --bind /var/lib/private/portolan /var/lib/private/portolan; systemctl start --no-block portolan'
eventually inside 'journalctl -u portolan | grep -e "move the data of /var/lib/private" -e "STATE_DIRECTORY"'
inside 'systemctl stop portolan; umount /var/lib/private/portolan; rm -rf /var/lib/portolan; mv /var/lib/private/portolan /var/lib/disk; systemctl start portolan'
eventually inside 'journalctl -u portolan | grep "has had its data"'
inside 'mount --bind /var/lib/disk /var/lib/portolan'
eventually curl -fsS --cacert ca.crt https://127.0.0.1/readyz
inside "${remove[deb]}; umount /var/lib/portolan; mv -T /var/lib/disk /var/lib/portolan"
only_data_is_left

# The service of 0.5.0, with a dynamic user, a sealed key and back-ups: on the root disk, and on a disk of their own.
# PORTOLAN_PREVIOUS_DEB names the real package; without it, its unit runs this program.
for mount in : 'mount --bind /var/lib/private/portolan-backups /var/lib/private/portolan-backups'; do
    if [[ ${PORTOLAN_PREVIOUS_DEB-} ]]; then
        cp "$PORTOLAN_PREVIOUS_DEB" root/root/previous.deb
        inside 'dpkg -i /root/previous.deb'
    else
        inside "${install[deb]}"
        cp "$REPO/tests/install/portolan-0.5.0.service" root/usr/lib/systemd/system/portolan.service
    fi
    inside 'userdel portolan; mkdir -p /etc/systemd/system/portolan.service.d /etc/credstore.encrypted'
    printf '[Service]\nStateDirectory=portolan-backups\n' >root/etc/systemd/system/portolan.service.d/backups.conf
    printf '%s\n' "PORTOLAN_ADMIN_PASSWORD=$PASSWORD" PORTOLAN__BACKUP__TO=/var/lib/portolan-backups >root/etc/portolan/environment
    inside 'systemctl daemon-reload; systemctl enable --now portolan'
    ready
    login 5000 "$PASSWORD"
    push 127.0.0.1:5000/library/old
    inside "cd /usr/share/portolan; $(block deploy/README.md 'systemd-creds encrypt' | sed '/has-tpm2/d; s/--with-key=tpm2//; s/runuser -u portolan --//
        /^portolan --data/i until portolan status; do sleep 0.1; done')"
    inside "portolan job run backup --wait; systemctl stop portolan; $mount; systemctl start portolan"
    ready
    backups=$(inside 'cd /var/lib/portolan-backups; find . -type f')
    [[ $backups ]]
    inside "${install[deb]}"
    ready
    pull 127.0.0.1:5000/library/old
    same "$(inside 'cd /var/lib/portolan-backups; find . -type f')" "$backups"
    push 127.0.0.1:5000/library/new
    inside "portolan job run backup --wait; grep ^portolan: /etc/passwd; [ '$mount' != : ] || [ ! -e /var/lib/private/portolan ]"
    inside "${remove[deb]}; umount /var/lib/private/portolan-backups || true
        rm -r /etc/systemd/system/portolan.service.d /etc/credstore.encrypted; rm -rf /var/lib/portolan* /var/lib/private/portolan*"
done

# A unit installed by hand: the package leaves it running, until its owner switches.
inside "cd /unpacked; $(block deploy/README.md 'install -m 755 portolan')"
ready
before=$(state MainPID)
inside "${install[deb]}; ${remove[deb]}; ${install[deb]}" | grep 'installed by hand'
same "$(state MainPID) $(state UnitFileState)" "$before enabled"

# The switch is also an upgrade: version 0.2.0 wrote this data directory, with its accounts and images.
inside 'systemctl stop portolan'
data=root/var/lib/portolan
owner=$(stat -c %u:%g $data)
find $data -mindepth 1 -delete
tar -xf "$REPO/tests/released/0.2.0/data.tar.xz" -C $data --strip-components=1 data
chown -R "$owner" $data
inside "$(block deploy/README.md reenable)"
ready
same "$(inside "readlink /proc/$(state MainPID)/exe") $(state UnitFileState)" '/usr/bin/portolan enabled'
login 5000 Passw0rd-of-ben ben
while read -r image digest; do
    same "$(crane digest "127.0.0.1:5000/$image")" "sha256:$digest"
    pull "127.0.0.1:5000/$image"
done <<END
team/app:v1 a48d612732c382d9094c266429b6fa4def87d50a11529aa4ef7c33410f368940
team/app:latest 9966fbd27a1a152c308bd486c3ad5d859093bb0ab9cd9de23756cee608cf779c
open/big:v1 90b573ef37076cd5e84e1663d6ba6776d60419c80588f45df77b3f10915aebea
open/multi:1.0 c56b735f78c2d26c4df4bb514c279d4c68f6e5d4b2423e13ce8116f3ef42bcf7
END
push 127.0.0.1:5000/team/app:v3
inside "cd /tmp; portolan backup node.backup; $(block deploy/README.md 'portolan restore'); rm -r /var/lib/portolan.old"
ready
pull 127.0.0.1:5000/team/app:v3
push 127.0.0.1:5000/team/app:v4
inside "portolan audit verify; ${remove[deb]}"
only_data_is_left
