# The chart's pods, run by containerd from an image that a node serves: install, upgrade to TLS, join a mesh.
source "$REPO/tests/install/lib.sh"

shield_machine
origin=127.0.0.1:6000
PORTOLAN__MESH__LISTEN=127.0.0.1:6420 serve 6000
push_own_image "$origin/private/portolan:$VERSION"
gcc -static -xc -o pause - <<<'int pause(void); int main(void) { for (;;) pause(); }'
tar -cf pause.tar pause
crane append --oci-empty-base -f pause.tar -t $origin/library/pause:1
crane mutate --set-platform linux/amd64 --entrypoint /pause $origin/library/pause:1

cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
grpc.address = "$PWD/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$origin/library/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_cgroup = true
containerd.snapshotter = "native"
END
containerd --config containerd.toml >containerd.log 2>&1 &
export CRI_CONFIG_FILE=$PWD/crictl.yaml
printf 'runtime-endpoint: unix://%s/containerd.sock\ntimeout: 120\n' "$PWD" >crictl.yaml
eventually crictl pods

secret() { mkdir -p "secrets/$1" && printf %s "$3" >"secrets/$1/$2"; }
in_pod() { crictl exec --sync "$(crictl ps -q --name portolan)" portolan "$@"; }
# apply RELEASE KIND VALUES
apply() {
    local probes probe
    probes=$(helm template "$1" "$DIST/portolan-$VERSION.tgz" --set "$3" \
        --set "image.repository=$origin/private/portolan,imagePullSecrets[0].name=pull,admin.existingSecret=admin" |
        "$TOOLS/kubernetes/bin/python" "$REPO/tests/install/kubelet.py" "$2")
    for probe in $probes; do eventually curl -fsS "$probe"; done
}
delete_pods() {
    crictl stop --timeout 90 "$(crictl ps -q --name portolan)"
    crictl rmp --all --force
}
secret admin password "$PASSWORD"
secret pull login "robot\$private+cluster:$("$PORTOLAN" --data node-6000 robot create cluster --project private --permission pull)"

apply first Deployment plainHttp=true
login 5000 "$PASSWORD"
push 127.0.0.1:5000/library/app
digest=$(crane digest 127.0.0.1:5000/library/app)
in_pod status
curl -fsS http://127.0.0.1:5001/metrics | grep -c ^portolan_
if grep -e "$PASSWORD" -e WARN portolan.log; then fail 'the log has the password or a warning'; fi
delete_pods

secret invitation token "$("$PORTOLAN" --data node-6000 mesh invite cluster --authority)"
apply second Deployment 'plainHttp=true,mesh.join.existingSecret=invitation,mesh.enabled=true,mesh.advertise={127.0.0.1:7420}'
eventually pull 127.0.0.1:5000/library/pause:1
delete_pods

# The first release again, with other values: its data is there.
mkdir secrets/tls
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout secrets/tls/tls.key -out ca.crt \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE
cp ca.crt secrets/tls/tls.crt
apply first Deployment tls.existingSecret=tls
SSL_CERT_FILE=ca.crt pull "127.0.0.1:5000/library/app@$digest"
delete_pods
