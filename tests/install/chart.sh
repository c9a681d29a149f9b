# The packed chart passes chart.py, and can be pushed to a node and used from there.
source "$REPO/tests/install/lib.sh"

export HOME=$PWD
"$TOOLS/kubernetes/bin/python" "$REPO/tests/install/chart.py"

serve 5000
helm registry login --plain-http 127.0.0.1:5000 -u admin --password-stdin <<<"$PASSWORD"
helm push --plain-http "$DIST/portolan-$VERSION.tgz" oci://127.0.0.1:5000/charts
helm pull --plain-http oci://127.0.0.1:5000/charts/portolan --version "$VERSION"
cmp "portolan-$VERSION.tgz" "$DIST/portolan-$VERSION.tgz"
