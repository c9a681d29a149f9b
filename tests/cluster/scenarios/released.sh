# An installation by the chart of 0.6.0 is upgraded with its values and its volume, and then restored from a back-up.
source "$REPO/tests/cluster/lib.sh"

mkdir released
git -C "$REPO" archive aea93ae1 deploy/chart | tar -xC released
PORTOLAN=${PORTOLAN_PREVIOUS:-$PORTOLAN} cluster image $UP/portolan:previous
kubectl create secret generic portolan-admin --from-literal=password=Cluster-test-1
cat >values.yaml <<END
image: {repository: $UP/portolan}
admin: {existingSecret: portolan-admin}
ingress: {enabled: true, host: $OWN, tlsSecret: images-tls}
containerd: {enabled: true, url: "https://$OWN", pauseImage: "$UP/pause:1"}
END
helm install portolan released/deploy/chart -f values.yaml --set-string image.tag=previous --wait
log_in
image=$(push site "$OWN/library/app:$TAG")
projects=$(portolan project list -o json | jq -r '.[].name')

kubectl patch serviceaccount default -p '{"imagePullSecrets": [{"name": "inherited"}]}'
printed image.tag
same "$(kubectl get serviceaccount portolan{,-containerd} -o jsonpath='{..imagePullSecrets[*].name}')" 'inherited inherited'
kubectl patch serviceaccount default -p '{"imagePullSecrets": null}'
eventually answers
crane pull "$image" image.tar
same "$(portolan project list -o json | jq -r '.[].name')" "$projects"
shown 'the released installation is upgraded, and keeps its image and its projects'

printed '>node.backup'
block 'kind: Pod' | sed "s/:VERSION/:$VERSION/" >restore.yaml
printed 'kubectl attach'
echo 'persistence: {existingClaim: portolan-restored}' >>values.yaml
printed '-f values.yaml' --set containerd.enabled=false
kubectl delete pvc portolan --timeout 1m
eventually answers
crane pull "$image" image.tar
shown 'a back-up is restored into a new volume'

eventually has_no_files
not says violate kubectl label namespace default pod-security.kubernetes.io/enforce=restricted --dry-run=server
shown 'without containerd.enabled the files are gone, and the pod is restricted'
