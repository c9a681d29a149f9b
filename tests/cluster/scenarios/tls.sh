# The page's first command: the sites end TLS, a pod gets a private image with its pull secret, and no node port serves plain HTTP.
source "$REPO/tests/cluster/lib.sh"

# This cluster has no load balancer, so clients use a node port.
CLIENTS=machine1.example.org:30443
printed 'helm install' --set "service.type=NodePort,service.nodePort=30443,containerd.caFile=$CLUSTER/ca.crt"
PASSWORD=$(printed 'get secret')
eventually cluster run curl -fsS -m 5 https://$CLIENTS/v2/ -u "admin:$PASSWORD"
crane auth login $CLIENTS -u admin -p "$PASSWORD"
eventually has_file $OWN
for n in 1 2 3; do not cluster on machine$n grep -r http:// $HOSTS; done
for site in 0 1 2; do
    eventually cluster on machine1 curl -fsS -m 5 "https://mirror.example.org:3050$site/readyz"
    not cluster on machine1 curl -fsS -m 5 "http://mirror.example.org:3050$site/readyz"
done
shown 'the mirror files and the node ports have only HTTPS'

portolan project create shop
pull_secret shop $OWN
push site "$CLIENTS/shop/till:$TAG"
pod refused machine2 "$OWN/shop/till:$TAG"
pod starts machine2 "$OWN/shop/till:$TAG" shop
shown 'a private image starts with its pull secret, and not without'
