# Two sites join a mesh by one invitation. Its own images and its private cache serve pods under their usual names.
source "$REPO/tests/cluster/lib.sh"

HQ=hq.example.org PRIVATE=private.example.org
hq() { cluster on outside "$PORTOLAN" --data hq "$@"; }
cat >hq.toml <<END
http = {listen = "10.78.0.3:443", tls = {cert = "$CLUSTER/tls.crt", key = "$CLUSTER/tls.key"}}
mesh = {listen = "10.78.0.3:7420", discover = "off"}
END
PORTOLAN_ADMIN_PASSWORD=Cluster-test-1 cluster on outside sh -c '"$PORTOLAN" --data hq --config hq.toml serve >hq.log 2>&1 & echo $! >hq.pid'
trap 'cluster on outside sh -c "kill $(<hq.pid)"' EXIT
eventually cluster run curl -fsS https://$HQ/readyz
crane auth login $HQ -u admin -p Cluster-test-1
hq project create shop
hq upstream create vendor --url https://$PRIVATE
hq project create vendor --upstream vendor
push outside "$HQ/shop/till:$TAG"
push outside "$PRIVATE/tools/scale:$TAG"
kubectl create deployment till --replicas 0 --image "$HQ/shop/till:$TAG,$PRIVATE/tools/scale:$TAG"
pull_secret shop $HQ hq
pull_secret vendor $PRIVATE hq

INVITATION=$(hq mesh invite store --count 2) printed '$INVITATION'
block 'join:' >values.yaml
printed ingress.enabled -f values.yaml --set "sites=2,containerd.privateRegistries={$PRIVATE}"
# Portolan's image and the pause image have no cache here.
eventually says '2 of 4 images in use' printed 'portolan status'

cluster uplink down
pod starts machine1 "$HQ/shop/till:$TAG" shop
pod refused machine2 "$PRIVATE/tools/scale:$TAG"
pod starts machine2 "$PRIVATE/tools/scale:$TAG" vendor
shown "no uplink: the mesh's image and one of a private cache start with their pull secrets"
