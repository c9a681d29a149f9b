# Both Compose files, by the commands of deploy/README.md.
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
