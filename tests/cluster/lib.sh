# The scenarios' helpers. Each scenario runs in an empty folder, and starts with a cluster without pods.
set -Eeuo pipefail
shopt -s inherit_errexit
trap 'echo "failed in line $LINENO, called from ${BASH_LINENO[*]}: $BASH_COMMAND" >&2' ERR
trap 'rm -f pulling; wait' EXIT
UP=registry.example.org/library OWN=images.example.org HOSTS=/etc/containerd/certs.d
# Machines keep images, so each scenario tags its own.
TAG=t$EPOCHSECONDS

cluster() { "$REPO/tests/cluster/cluster" "$@" 3>&-; }
kubectl() { cluster run kubectl "$@"; }
helm() { cluster run helm "$@"; }
crane() { cluster run crane "$@"; }
portolan() { kubectl exec -i "${SITE:-svc/portolan}" -- portolan "$@"; }

shown() { printf '%5s s  %s\n' "$SECONDS" "$*" >&3; }
fail() { echo "$*" >&2 && return 1; }
not() { ! "$@"; }
same() { [[ $1 == "$2" ]] || fail "got '$1', expected '$2'"; }
# says PATTERN COMMAND...: whatever its exit status.
says() {
    local said
    said=$("${@:2}" 2>&1) || true
    [[ $said =~ $1 ]] || fail "no '$1' in: $said"
}
eventually() {
    local end=$((SECONDS + 180))
    until "$@" >attempt.log 2>&1; do
        ((SECONDS < end)) || { cat attempt.log && fail "still failing: $*"; } || return
        sleep 1
    done
}

# --- The page

# block WORDS: its first block with these words.
block() {
    awk -v words="$1" '/^```/ { if (inside && index(text, words)) { printf "%s", text; found = 1; exit }
        inside = !inside; text = ""; next } { text = text $0 "\n" } END { exit !found }' "$REPO/docs/how-to/kubernetes.md"
}
# printed WORDS [ARGUMENT...]: runs that block, with more arguments for its last command.
printed() {
    local commands
    commands=$(block "$1") && cluster run bash -eo pipefail -c "$commands${2+ \"\$@\"}" page "${@:2}"
}

# --- Images and pods

# push PLACE IMAGE [BASE]: the base with one more layer.
push() {
    head -c 1M /dev/urandom >content
    tar -cf layer.tar content
    cluster on "$1" crane append -b "${3-$UP/busybox:1}" -f layer.tar -t "$2"
}
answers() { cluster run curl -fsS -m 5 https://$OWN/v2/ -u "admin:$PASSWORD"; }
log_in() {
    PASSWORD=$(printed 'get secret')
    eventually answers
    crane auth login $OWN -u admin -p "$PASSWORD"
}
# pull_secret PROJECT REGISTRY [COMMAND]: a Secret named like the project, with a new robot, whose log-in is left in ROBOT.
pull_secret() {
    ROBOT="robot\$$1+pods:$("${3-portolan}" robot create pods --project "$1" --permission pull)"
    kubectl create secret docker-registry "$1" --docker-server="$2" --docker-username="${ROBOT%%:*}" --docker-password="${ROBOT#*:}"
}
# pod OUTCOME MACHINE IMAGE [SECRET]: a new pod `starts` at its first pull, or is `refused` its image.
pod() {
    local name=pod-$RANDOM expected=Started
    [[ $1 == starts ]] || expected=Failed
    kubectl run $name --image "$3" --overrides \
        '{"spec": {"nodeName": "'"$2"'", "terminationGracePeriodSeconds": 1, "imagePullSecrets": ['"${4:+{\"name\": \"$4\"\}}"']}}'
    eventually says ' (Started|Failed) ' kubectl events --for pod/$name
    kubectl events --for pod/$name | tee events
    same "$(grep -owE 'Started|Failed' events | sort -u)" $expected
    # A kubelet pulls one image at a time, so a failing pod would delay the next.
    kubectl delete pod $name --wait=false
}
# all_kept COUNT: the figure reads "all", of at least so many images.
all_kept() { portolan status -o json | jq -ce ".node.in_use | ., (.figures | .pullable == .total and .total >= $1)"; }
# has_file REGISTRY: every machine has a file for it.
has_file() {
    local n
    for n in 1 2 3; do cluster on machine$n test -e "$HOSTS/$1/hosts.toml" || return; done
}
has_no_files() {
    local n
    for n in 1 2 3; do same "$(cluster on machine$n find $HOSTS -type f)" '' || return; done
}

# start_pulls MACHINE IMAGE [LOG-IN]: containerd downloads the whole image again and again, until `stop_pulls`.
start_pulls() {
    : >pulls >pulling
    while [[ -e pulling ]]; do
        local start=$SECONDS outcome=ok
        cluster on "$1" ctr -n pulls content fetch --hosts-dir $HOSTS ${3:+--user "$3"} "$2" >/dev/null || outcome=failed
        echo "$((SECONDS - start)) $outcome" >>pulls
        cluster on "$1" ctr -n pulls images remove --sync "$2" >/dev/null
        sleep 0.5
    done &
    eventually test -s pulls
}
has_pulled() { (($(wc -l <pulls) >= $1)); }
# stop_pulls EVENT: after five more pulls, none has failed.
stop_pulls() {
    eventually has_pulled $(($(wc -l <pulls) + 5))
    rm pulling
    wait $!
    not grep failed pulls
    shown "$1: none of $(wc -l <pulls) pulls failed; the longest took $(sort -n pulls | tail -n 1 | cut -d' ' -f1) s"
}

ln -s "$REPO/deploy" deploy
cluster uplink up
for n in 1 2 3; do cluster on machine$n true || cluster boot machine$n; done
helm uninstall portolan --ignore-not-found
kubectl delete deployments,cronjobs,jobs,pods,pvc,secrets --all
kubectl uncordon machine{1,2,3}
kubectl create secret tls images-tls --cert "$CLUSTER/tls.crt" --key "$CLUSTER/tls.key"
