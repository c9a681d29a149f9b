# Three sites behind an Ingress: an upgrade and the loss of each machine fail no pull and lose no push.
source "$REPO/tests/cluster/lib.sh"

machine_of() { kubectl get pod "portolan-$(($1 % 3))" -o jsonpath='{.spec.nodeName}'; }
serves() { cluster run curl -fsS -m 2 "http://$(machine_of $(($1 + 1))).example.org:3050$1/v2/" -u "admin:$PASSWORD"; }

printed ingress.enabled
log_in
for registry in docker.io registry.k8s.io $OWN; do eventually has_file "$registry"; done
shown 'one command gives three sites, caches and mirrors'

push outside "$UP/app:$TAG"
layer=$(crane manifest "$UP/app:$TAG" | jq -r '.layers[-1].digest')
portolan project create shop
printed push_copies
pull_secret shop $OWN
push site "$OWN/shop/till:$TAG"

cluster on outside crane mutate -l "name=$TAG" "$UP/portolan:$VERSION" -t "$UP/portolan:$TAG"
block 'caches:' >values.yaml
start_pulls machine1 "$OWN/shop/till:$TAG" "$ROBOT"
VERSION=$TAG printed image.tag -f values.yaml
kubectl rollout status statefulset/portolan --timeout 3m
eventually answers
push site "$OWN/shop/till:$TAG-upgraded"
stop_pulls 'an upgrade'

# Sites that have not found each other's new addresses yet would each fetch for themselves.
for site in 0 1 2; do SITE=portolan-$site eventually says '3 of 3 sites online' portolan mesh status; done
kubectl create deployment app --image "$UP/app:$TAG" --replicas 0
for site in 0 1 2; do SITE=portolan-$site eventually says "app:$TAG +pullable" portolan keep cluster; done
for site in 0 1 2; do SITE=portolan-$site eventually all_kept 3; done
same "$(grep -c "\"GET /v2/library/app/blobs/$layer" "$CLUSTER/log/upstream.log")" 1
shown 'each site stores the images in use; a layer crossed the uplink once'

cluster uplink down
for site in 2 1 0; do
    lost=$(machine_of $site) other=$(machine_of $((site + 1)))
    start_pulls "$other" "$UP/app:$TAG"
    push site "$OWN/shop/till:$TAG-$site" "$OWN/shop/till:$TAG"
    cluster off "$lost"
    pod starts "$other" "$OWN/shop/till:$TAG-$site" shop
    if ((site == 0)); then
        printed primarySite
        eventually answers
    fi
    push site "$OWN/shop/till:$TAG-without-$site" "$OWN/shop/till:$TAG"
    stop_pulls "no uplink, site $site off right after a push, which a pod then runs"
    cluster boot "$lost"
    eventually serves $site
done

printed 'delete pvc'
eventually serves 0
for tag in "$TAG"-{,without-}{0,1,2}; do crane pull "$OWN/shop/till:$tag" image.tar; done
SITE=portolan-0 eventually says "$TAG-without-0" portolan tag list shop/till
shown 'a site with a new volume joins again, and every push is still there'
