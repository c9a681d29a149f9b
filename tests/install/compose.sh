# The Compose files, by the commands of deploy/README.md.
source "$REPO/tests/install/lib.sh"

start_docker
mkdir -p "$DOCKER_CONFIG/cli-plugins"
ln -s "$(command -v docker-compose)" "$DOCKER_CONFIG/cli-plugins/"
ln -s "$REPO/deploy" deploy
docker load -i "$DIST"/*-amd64.docker.tar

eval "$(block deploy/README.md one-node.yaml)" >one.log
login 5000 "$(password_in one.log)"
push 127.0.0.1:5000/shop/app
docker compose down
docker compose up --wait
pull 127.0.0.1:5000/shop/app
docker compose down

refused invitation docker compose -f deploy/compose/three-sites.yaml -p three-sites run --rm north
eval "$(block deploy/README.md three-sites.yaml)" >three.log
for port in 5001 5002 5003; do login $port "$(password_in three.log)"; done
push 127.0.0.1:5001/shop/app
eventually pull 127.0.0.1:5002/shop/app
eventually pull 127.0.0.1:5003/shop/app

# New containers, at new addresses, find each other without invitations.
docker compose down
unset NORTH_INVITATION SOUTH_INVITATION
docker compose up --wait
push 127.0.0.1:5002/shop/later
eventually pull 127.0.0.1:5003/shop/later
docker compose down

# Three nodes. This machine's HAProxy stands in for the official image, and the engines run outside Docker.
ldd /usr/sbin/haproxy | grep -o '/\S*' | tar -ch -T - /usr/sbin/haproxy | docker import - haproxy:lts
host=10.99.0.1
ip address add $host dev lo
export AWS_ACCESS_KEY_ID=portolan AWS_SECRET_ACCESS_KEY=$PASSWORD AWS_REGION=us-east-1 AWS_ENDPOINT_URL=http://$host:8333
export BUCKET=s3://images/hq DATABASE=postgres://portolan:$PASSWORD@$host/portolan
"$REPO/tests/manual/kit/engines" "$host"
eval "$(block deploy/README.md three-nodes.yaml)" >nodes.log
login 5000 "$(password_in nodes.log)"
push 127.0.0.1:5000/shop/app
docker compose kill "$(docker compose exec -T node1 portolan status -o json | jq -r .node.cluster.leader)"
pull 127.0.0.1:5000/shop/app
eventually push 127.0.0.1:5000/shop/later

# The key, the database and the bucket are the whole site.
docker compose down --volumes
docker compose up --wait
eventually pull 127.0.0.1:5000/shop/later
docker compose down
