# One site in a cluster that ran before it: pods move without the uplink, and no upgrade, gate or uninstall locks the cluster out.
source "$REPO/tests/cluster/lib.sh"

for name in app nightly unsigned; do push outside "$UP/$name:$TAG"; done
push outside "$UP/web:$TAG" "$UP/app:$TAG"
for name in next absent; do cluster on outside crane mutate -l "name=$name-$TAG" "$UP/portolan:$VERSION" -t "$UP/portolan:$name-$TAG"; done
kubectl cordon machine2 machine3
for name in app web; do kubectl create deployment $name --image "$UP/$name:$TAG"; done
kubectl create cronjob nightly --image "$UP/nightly:$TAG" --schedule '0 0 29 2 *' -- sh -c exit
kubectl wait deployment --all --for condition=Available --timeout 3m

block 'caches:' >values.yaml
printed ingress.enabled -f values.yaml --set "sites=1,keep.images={$UP/portolan:next-$TAG}"
# The three workloads, two versions of Portolan, and the pause image.
eventually all_kept 6
says 'images in use can be pulled without the uplink' printed 'portolan status'
says created printed 'kubectl logs'
portolan project show shop
eventually has_file registry.example.org
for right in 'list secrets' 'create pods' 'patch deployments'; do
    # shellcheck disable=SC2086 # a verb and a resource
    says '^no' kubectl auth can-i $right --as system:serviceaccount:default:portolan
done

cluster uplink down
kubectl uncordon machine2
kubectl drain machine1 --pod-selector app
kubectl create job tonight --from cronjob/nightly
kubectl wait pod -l app --field-selector spec.nodeName=machine2 --for condition=Ready --timeout 3m
kubectl wait job/tonight --for condition=Complete --timeout 3m
IMAGE=$UP/app:$TAG printed pull-test
kubectl uncordon machine1 machine3
shown 'no uplink: pods from before the installation move, and a CronJob runs for the first time'

running() { kubectl get pod -l app.kubernetes.io/component=node -o jsonpath='{.items[*].spec.containers[0].image}'; }
VERSION=next-$TAG printed image.tag
same "$(running)" "$UP/portolan:next-$TAG"
printed 'helm rollback'
same "$(running)" "$UP/portolan:$VERSION"
shown 'no uplink: an upgrade to an image that only the site has, and a rollback'

start_pulls machine3 "$UP/web:$TAG"
says 'pre-upgrade hooks failed' printed '-f values.yaml' --set config.proxy.cache=plenty
says proxy.cache kubectl logs job/portolan-check
says 'would start an empty registry' printed '-f values.yaml' --set sites=3
VERSION=absent-$TAG says 'pre-upgrade hooks failed' printed image.tag --timeout 8s
says 'Job.*portolan-check' helm rollback portolan "$(helm history portolan -o json | jq 'last.revision')" --timeout 8s
same "$(running)" "$UP/portolan:$VERSION"
stop_pulls 'upgrades and a rollback that could not work are refused'
kubectl delete job portolan-check

cluster uplink up
openssl ecparam -genkey -name prime256v1 | openssl pkey -pubout | portolan signer create ci --file /dev/stdin
portolan gate create signed --project registry-example-org-mirror --repository '**/unsigned' --signed ci --mode enforce --yes
eventually not cluster on machine2 grep '^server = "https://registry' $HOSTS/registry.example.org/hosts.toml
pod refused machine2 "$UP/unsigned:$TAG"
shown 'the machines follow a new gate'

printed 'helm uninstall'
eventually has_no_files
pod starts machine2 "$UP/unsigned:$TAG"
kubectl get pvc/portolan secret/portolan-admin
shown 'an uninstall removes the files, and keeps the volume'
