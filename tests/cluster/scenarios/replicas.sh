# One site with data grows to three replicas, is upgraded, loses its leader's machine, and shrinks again.
source "$REPO/tests/cluster/lib.sh"

export AWS_ACCESS_KEY_ID=portolan AWS_SECRET_ACCESS_KEY=secret DATABASE=postgres://portolan:secret@10.77.0.1/$TAG
printf '%s\n' AWS_ACCESS_KEY_ID=portolan AWS_SECRET_ACCESS_KEY=secret AWS_ENDPOINT_URL=http://10.77.0.1:8333 >bucket.env
cluster run test -d /run/engines || cluster run "$REPO/tests/manual/kit/engines" 10.77.0.1
cluster run psql -h /run/engines postgres portolan -c "create database $TAG"
printed 'generic portolan-database'
block 'replicas: 3' | sed "s|/hq|/$TAG|" >values.yaml

printed ingress.enabled --set sites=1
log_in
portolan project create shop
push site "$OWN/shop/old:$TAG"
says 'would start an empty registry' printed '-f values.yaml'
printed 'generic portolan-key'
printed '-f values.yaml' --set replicas=1,database.existingSecret=
portolan job run move-to-bucket --wait
printed '-f values.yaml' --set replicas=1,siteKey.existingSecret=portolan-key
printed '-f values.yaml'
eventually says '3 nodes, led by portolan-[012] ' portolan status
eventually crane validate --remote "$OWN/shop/old:$TAG"
shown 'one pod with data became three replicas'

start_pulls machine3 "$OWN/shop/old:$TAG" "admin:$PASSWORD"
printed '-f values.yaml' --set config.proxy.cache=1GiB
kubectl rollout status statefulset/portolan --timeout 5m
stop_pulls 'a rolling upgrade of three replicas'

leader=$(portolan status -o json | jq -r .node.cluster.leader)
machine=$(kubectl get pod "$leader" -o jsonpath='{.spec.nodeName}')
cluster off "$machine"
eventually push site "$OWN/shop/new:$TAG"
shown "a push without the leader's machine"
cluster boot "$machine"
eventually says 'follower.*follower' portolan status

printed '-f values.yaml' --set replicas=1
eventually says '1 node, led by' portolan status
printed '-f values.yaml' --set replicas=1,database.existingSecret=
for name in old new; do eventually crane validate --remote "$OWN/shop/$name:$TAG"; done
shown 'one pod again, with all images'
