# The image in a real Docker engine: as deploy/README.md prints it, and pulled from a node.
source "$REPO/tests/install/lib.sh"

start_docker
start=$SECONDS
env -C "$DIST" sh -ec "$(way Docker 1)"
sh -ec "$(way Docker 2)" >container.log 2>&1 &
first_pull container.log $start image
container=$(docker ps -q)
same "$(stat -c %u "/proc/$(docker inspect -f '{{.State.Pid}}' "$container")")" 65532
docker exec "$container" portolan project list
refused 'needs TLS' docker run --rm portolan

PASSWORD=$(password_in container.log)
image=127.0.0.1:5000/library/portolan:$VERSION
push_own_image "$image"
same "$(crane digest "$image")" "$(tar -xOf "$DIST"/*.oci.tar index.json | jq -r '.manifests[0].digest')"
crane validate --remote "$image"
docker pull "$image"
same "$(docker inspect -f '{{.Id}}' "$image")" "$(docker inspect -f '{{.Image}}' "$container")"

# A back-up is restored into a new volume by the commands that deploy/README.md prints.
printed() { sed -n "s/^| $1 | \`\(.*\)\` |$/\1/p" "$REPO/deploy/README.md"; }
sh -ec "$(printed back-up | sed "s/CONTAINER/$container/")"
sh -ec "$(printed restore | sed s/NEW-VOLUME/restored/)" | grep 'Restored to /var/lib/portolan'

# It stops in order, and another container finds the data.
docker stop -t 90 "$container"
same "$(docker wait "$container")" 0
docker run -d --network host --read-only --cap-drop ALL -v portolan:/var/lib/portolan "$image" serve --listen 127.0.0.1:5001
ready 5001
pull 127.0.0.1:5001/library/alpine
docker rm -f "$(docker ps -q)"
