# What the checks share. Each runs in an empty folder, with REPO, DIST, VERSION, TOOLS and PORTOLAN set by `run`.
set -Eeuo pipefail
shopt -s inherit_errexit
trap 'echo "failed in line $LINENO, called from ${BASH_LINENO[*]}: $BASH_COMMAND" >&2' ERR
export DOCKER_CONFIG=$PWD/docker-config DOCKER_HOST=unix://$PWD/docker.sock
PASSWORD=Install-test-1

fail() { echo "$*" >&2 && return 1; }
same() { [[ $1 == "$2" ]] || fail "got '$1', expected '$2'"; }

# refused WORDS COMMAND...: the command fails, and says these words.
refused() {
    local said
    if said=$("${@:2}" 2>&1); then fail "not refused: ${*:2}"; fi
    [[ $said == *"$1"* ]] || fail "refused without '$1': $said"
}

eventually() {
    local end=$((SECONDS + 120))
    until "$@" >attempt.log 2>&1; do
        ((SECONDS < end)) || fail "still failing after two minutes: $*"
        sleep 0.1
    done
}

ready() { eventually curl -fsS "http://127.0.0.1:${1-5000}/readyz"; }
password_in() { grep -oP ' password  \K\S+' "$@"; }

# serve PORT [COMMAND...]: starts a node and logs in.
serve() {
    local port=$1
    shift
    PORTOLAN_ADMIN_PASSWORD=$PASSWORD "${@:-$PORTOLAN}" serve --data "node-$port" --listen "127.0.0.1:$port" >"node-$port.log" 2>&1 &
    ready "$port"
    login "$port" "$PASSWORD"
}

login() { crane auth login "127.0.0.1:$1" -u "${3-admin}" --password-stdin <<<"$2"; }

# push IMAGE [SIZE], of random bytes. `pull` checks the digest of every layer.
push() {
    head -c "${2-1M}" /dev/urandom >content
    tar -cf layer.tar content
    crane append --oci-empty-base -f layer.tar -t "$1"
    crane mutate --set-platform linux/amd64 "$1"
}
pull() { crane pull --format oci "$1" "$(mktemp -d -p .)"; }

push_own_image() {
    skopeo copy --all --dest-tls-verify=false --dest-creds "admin:$PASSWORD" "oci-archive:$DIST/portolan-$VERSION.oci.tar" "docker://$1"
}

# Keeps what engines and their clients write outside their own folders off the machine.
shield_machine() {
    local folder
    for folder in /etc/docker /etc/cni /opt/containerd /var/lib/containers; do
        [[ ! -d $folder ]] || mount -t tmpfs shield "$folder"
    done
}

start_docker() {
    shield_machine
    echo '{}' >daemon.json
    dockerd --config-file daemon.json --data-root "$PWD/docker" --host "$DOCKER_HOST" >dockerd.log 2>&1 &
    eventually docker version
}

# block PAGE WORDS: the page's shell block that contains these words.
block() {
    awk -v words="$2" '/^```/ { if (inside && index(text, words)) { printf "%s", text; found = 1; exit }
        inside = /^```sh/; text = ""; next } { text = text $0 "\n" } END { exit !found }' "$REPO/$1"
}

# way NAME N: the Nth command in that row of the table in deploy/README.md.
way() { grep "^| $1" "$REPO/deploy/README.md" | cut -d'`' -f$(($2 * 2)); }

# first_pull LOG START WAY: the tutorial's log-in, push and pull, with the password that the node printed.
first_pull() {
    local commands
    eventually password_in "$1"
    ready
    tar -c -C "$REPO" LICENSE | docker import - alpine
    commands=$(block docs/tutorial.md 'docker login' | sed '/^docker login/s/$/ --password-stdin/
        /^docker pull/i docker rmi alpine 127.0.0.1:5000/library/alpine')
    password_in "$1" | bash -ec "$commands"
    echo "measured: $((SECONDS - $2)) s from nothing to the first docker pull, by $3"
    ((SECONDS - $2 < 120))
}
