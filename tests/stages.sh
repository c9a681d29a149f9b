# The stages of tests/run, which sources this file.
#
# A stage is a function `stage_NAME`, named in `stages`, `limits` and `everything`. It fails by its status, and counts as
# skipped when it adds a line to the file $PORTOLAN_SKIPPED. All stages of a run share the folder $scratch.

stages=(setup fmt docs deny build lint conformance clients harbor end_to_end fuzz console manual install units simulate examples)

# Seconds after which a stage counts as hung. Those of simulate and examples allow for their low priority.
declare -A limits=([setup]=2400 [fmt]=300 [docs]=300 [deny]=600 [build]=2400 [end_to_end]=3000 [units]=2400 [conformance]=1200 [clients]=1500
    [harbor]=1500 [console]=2700 [manual]=1200 [install]=1200 [fuzz]=1200 [lint]=2400 [simulate]=3600 [examples]=3600 [slow]=5000)

# Parts of the names of the tests that only the stage `slow` runs.
mapfile -t slow < <(grep '^[^#]' tests/slow.txt)
slow_pattern=$(IFS='|' && echo "${slow[*]}")
selection=("${slow[@]/#/--skip=}")

# The priority that a node gives its scanner. Beside tests of a higher one, scans would starve.
niceness=10

everything() {
    in_background "$niceness" setup fmt docs deny
    # On a bare machine the build needs the C compiler from setup.
    command -v cc >/dev/null || wait
    in_order build lint
    wait
    # These have no deadlines inside, so they take the processor time that the other tests leave while they wait.
    in_background 19 examples simulate
    # These have networks of their own, or let the system choose their ports, so they can't take those of the end-to-end tests.
    in_background "$niceness" console manual units
    in_order conformance clients harbor end_to_end install fuzz
    wait
}

stage_setup() { tests/setup; }

stage_fmt() { cargo fmt --all --check && cargo fmt --check --manifest-path tests/fuzz/Cargo.toml; }

stage_build() {
    cargo build --workspace --lib --bins --tests --color never --message-format json-render-diagnostics \
        2>&1 >"$scratch/build.json" | tee "$scratch/build.messages"
}

# The build has run clippy through tests/compiler. Cargo repeats its warnings for crates that are up to date.
stage_lint() {
    built || return 1
    grep -q '^warning: .* generated [0-9]* warning' "$scratch/build.messages" || return 0
    grep -v '^ *\(Compiling\|Download\|Finished\)' "$scratch/build.messages" | sed 's/^warning: /error: /'
    return 1
}

is_simulation() { [[ ${1##*/} == protocol-* || ${1##*/} == simulations-* ]]; }

# The tests that run in virtual time.
stage_simulate() {
    built || return 1
    local program programs=()
    for program in "${!folders[@]}"; do
        ! is_simulation "$program" || programs+=("$program")
    done
    ((${#programs[@]})) && run_each "${programs[@]}"
}

# Every test program that no other stage runs.
stage_units() {
    built || return 1
    local program others=()
    for program in "${!folders[@]}"; do
        [[ ${program##*/} == @(it|faults)-* ]] || is_simulation "$program" || others+=("$program")
    done
    # Several of them wait for timeouts.
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 1))} run_each "${others[@]}"
}

# The end-to-end tests that other stages do not pick by name. They mostly wait for other processes.
stage_end_to_end() {
    built && in_memory || return 1
    local failed=0
    export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 3))}
    run_named it --skip oci_conformance_ --skip real_client_over_ --skip harbor_client_ || failed=1
    run_named faults && return "$failed"
}

stage_conformance() { built && run_named it oci_conformance_; }

stage_clients() { built && run_named it real_client_over_; }

stage_harbor() {
    local without=()
    if [[ -e $PORTOLAN_TOOLS/harbor-goclient.unavailable ]]; then
        echo "Harbor's Go client: NOT tried, its module cannot be fetched from here"
        without=(--skip harbor_client_in_go_)
    fi
    built && run_named it harbor_client_ "${without[@]}"
}

# Lints the web console, checks that its committed build is up to date, and runs its tests in Chromium.
stage_console() {
    if ! command -v chromium-headless-shell chromium >/dev/null || [[ ! -d node/ui/node_modules ]]; then
        skip "chromium or the console's packages are missing"
        return
    fi
    built && cd node/ui || return 1
    local failed=0
    npm run --silent check || failed=1
    npm run --silent compare || failed=1
    in_memory
    CONSOLE_WORKERS=${CONSOLE_WORKERS:-2} npm test --silent -- --grep-invert "$slow_pattern" || failed=1
    return "$failed"
}

# The tests of tests/slow.txt. Not part of a full run: tests/long calls it.
stage_slow() {
    built && in_memory || return 1
    local failed=0 program name names selection=("${slow[@]}")
    names=$(for program in "${!folders[@]}"; do "$program" --list; done && npm test --silent --prefix node/ui -- --list)
    for name in "${slow[@]}"; do
        [[ $names == *"$name"* ]] || { echo "error: tests/slow.txt: no test matches $name" && failed=1; }
    done
    RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 3))} run_each "${!folders[@]}" || failed=1
    CONSOLE_WORKERS=${CONSOLE_WORKERS:-2} npm test --silent --prefix node/ui -- --grep "$slow_pattern" && return "$failed"
}

stage_manual() { built && tests/manual/run; }

stage_install() { built && PORTOLAN=${PORTOLAN:-$PORTOLAN_BIN} tests/install/run quick; }

# Replays the corpora. The search with libFuzzer is in tests/long.
stage_fuzz() { built && run_named replay; }

# The examples in the code's documentation.
stage_examples() {
    cargo test --quiet --workspace --doc | sed -E '/^(running 0 tests|test result: ok\. 0 passed; .*)?$/d'
}

stage_deny() {
    if ! command -v cargo-deny >/dev/null; then
        skip "cargo-deny is missing"
        return
    fi
    cargo deny check --hide-inclusion-graph bans licenses sources || return 1
    # The advisory database lives in a git repository outside, which not every machine reaches.
    if timeout 120 cargo deny fetch db >"$scratch/fetch" 2>&1; then
        cargo deny --offline check advisories
    else
        echo "advisories: NOT checked, their database cannot be fetched from here"
    fi
}

# Links between documents lead somewhere, every Rust file says what it is, every script parses.
stage_docs() {
    local failed=0 file link target
    while IFS= read -r file; do
        while IFS= read -r link; do
            target=${link%%#*}
            target=${target%% *}
            [[ -z $target || $target == *://* || $target == mailto:* ]] && continue
            if [[ ! -e $(dirname "$file")/$target ]]; then
                echo "$file: link to $link leads nowhere"
                failed=1
            fi
        done < <(grep -oP '(?<!`)\]\(\K[^)]+(?=\))' "$file")
    done < <(git ls-files -co --exclude-standard '*.md')
    while IFS= read -r file; do
        if ! head -n 1 "$file" | grep -q '^//!'; then
            echo "$file: does not open with what it is"
            failed=1
        fi
    done < <(git ls-files -co --exclude-standard '*.rs')
    for file in tests/run tests/stages.sh tests/compiler tests/long tests/setup tests/fuzz/run .ci/run; do
        bash -n "$file" || failed=1
    done
    return "$failed"
}

# Puts the temporary files of the rest of this stage into memory, if there is room for them. Syncs to a disk cost
# processor time, and show nothing without a power cut. The other stages keep their nodes on the disk.
in_memory() {
    [[ -z ${PORTOLAN_ON_DISK-} && $(findmnt -no OPTIONS /dev/shm) != *noexec* ]] || return 0
    (($(df --output=avail -BG /dev/shm | tail -n 1 | tr -dc 0-9) >= 8)) || return 0
    TMPDIR=$(mktemp -d /dev/shm/XXXX) && chmod 1777 "$TMPDIR" && export TMPDIR || return 1
    trap 'rm -rf "$TMPDIR"' EXIT
}

skip() {
    echo "SKIPPED: $1" | tee -a "$PORTOLAN_SKIPPED"
}

# Builds, unless this run has done so. Sets PORTOLAN_BIN, and `folders`: the package folder of each test program.
#
# The stages start these programs themselves, because each `cargo test` would wait for the lock on the target directory.
built() {
    local report=$scratch/build.json program manifest
    [[ -e $report ]] || stage_build
    if ! jq -se 'last.success' "$report" >/dev/null; then
        echo "the build failed, or jq is missing (tests/setup installs it)"
        return 1
    fi
    declare -gA folders=()
    while IFS=$'\t' read -r program manifest; do
        folders[$program]=${manifest%/*}
    done < <(jq -r 'select(.executable and .profile.test) | [.executable, .manifest_path] | @tsv' "$report")
    program=$(jq -r 'select(.executable and .target.name == "portolan" and (.profile.test | not)).executable' "$report")
    export PORTOLAN_BIN=${PORTOLAN_BIN:-$program}
}

# run_program PATH ARGUMENT...: runs the `selection` of a test program in its package's folder, as cargo does.
run_program() {
    echo "Running ${1#"$PWD"/}"
    CARGO_MANIFEST_DIR=${folders[$1]} env -C "${folders[$1]}" "$@" "${selection[@]}"
}

run_each() {
    local program failed=0
    for program in "$@"; do run_program "$program" || failed=1; done
    return "$failed"
}

# run_named TARGET ARGUMENT...: runs that test target. Arguments that select no test are a failure.
run_named() {
    local program
    for program in "${!folders[@]}"; do
        if [[ ${program##*/} == "$1"-* && $("$program" --list "${@:2}" "${selection[@]}") == *': test'* ]]; then
            run_program "$program" "${@:2}"
            return
        fi
    done
    echo "no test matches: $*"
    return 1
}
