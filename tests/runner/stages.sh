# shellcheck shell=bash disable=SC2034,SC2154 # it shares variables with tests/run
# The stages of tests/run, which sources this file.
#
# A stage is a function `stage_NAME`, named in `stages`, `limits` and `everything`. It fails by its status, and counts as
# skipped when it adds a line to the file $PORTOLAN_SKIPPED. All stages of a run share the folder $scratch, and
# $is_quick is set in `tests/run quick`.

stages=(setup fmt docs deny build lint units clients end_to_end console manual install virtual_time simulate examples)

# Those of `tests/run quick`.
quick=(fmt docs build lint product scenarios)

# Seconds after which a stage counts as hung. Those of virtual_time, simulate and examples allow for their low priority.
declare -A limits=([setup]=2400 [fmt]=300 [docs]=300 [deny]=600 [build]=3000 [lint]=3000 [units]=2400 [clients]=1500 [end_to_end]=3000
    [console]=2700 [manual]=1200 [install]=1200 [virtual_time]=4500 [simulate]=3600 [examples]=3600 [slow]=5000 [product]=3000 [scenarios]=3000)

# Parts of the names of the tests that only the stage `slow` runs.
mapfile -t slow < <(grep '^[^#]' tests/runner/slow.txt)
slow_pattern=$(IFS='|' && echo "${slow[*]}")

# The priority that a node gives its scanner. Beside tests of a higher one, scans would starve.
niceness=10

everything() {
    in_background "$niceness" setup fmt docs deny
    # On a bare machine the build needs the C compiler from setup.
    command -v cc >/dev/null || wait
    in_order build
    wait
    # These have no deadlines inside, so they take the processor time that the other tests leave while they wait.
    in_background 19 examples simulate
    in_background 19 virtual_time
    # These have networks of their own, or let the system choose their ports, so they can't take those of the end-to-end tests.
    in_background "$niceness" lint console manual units
    in_order clients end_to_end install
    wait
}

stage_setup() { tests/setup; }

stage_fmt() { cargo fmt --all --check && cargo fmt --check --manifest-path tests/fuzz/Cargo.toml; }

stage_build() {
    cargo build --workspace --lib --bins --tests --color never 2>&1 | tee "$scratch/build.messages" && : >"$scratch/built"
}

# The build has run clippy through tests/runner/compiler. Cargo repeats its warnings for crates that are up to date.
stage_lint() {
    if hash shellcheck ruff mypy 2>/dev/null; then
        tests/runner/lint-scripts || return 1
    elif [[ $is_quick ]]; then
        echo "scripts: NOT linted, shellcheck, ruff or mypy is missing"
    else
        skip "shellcheck, ruff or mypy is missing"
    fi
    built || return 1
    grep -q '^warning: .* generated [0-9]* warning' "$scratch/build.messages" || return 0
    grep -v '^ *\(Compiling\|Download\|Finished\)' "$scratch/build.messages" | sed 's/^warning: /error: /'
    return 1
}

stage_product() { built && cargo test --quiet --no-fail-fast; }

# One end-to-end test of each feature, on the loopback.
stage_scenarios() {
    built && in_memory || return 1
    local names
    mapfile -t names < <(grep '^[^#]' tests/runner/quick.txt)
    cargo test --workspace --test it -- --test-threads 6 --exact "${names[@]}" | tee "$scratch/scenarios" || return 1
    grep -q "ok. ${#names[@]} passed" "$scratch/scenarios" || ! echo "error: a line of tests/runner/quick.txt names no test that runs"
}

stage_units() { PORTOLAN_WHOLE_MATRIX=1 nextest units; }

stage_virtual_time() { built && in_memory && PORTOLAN_HISTORIES=25 nextest virtual_time; }

stage_simulate() { nextest simulate; }

stage_end_to_end() { built && in_memory && nextest end_to_end && all_exist tests/runner/quick.txt; }

stage_clients() {
    if [[ -e $PORTOLAN_TOOLS/harbor-goclient.unavailable ]]; then
        echo "Harbor's Go client: NOT tried, its module cannot be fetched from here"
        slow_pattern+='|harbor_client_in_go_'
    fi
    nextest clients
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
    as_root || return "$failed"
    in_memory
    CONSOLE_WORKERS=${CONSOLE_WORKERS:-2} npm test --silent -- --grep-invert "$slow_pattern" || failed=1
    return "$failed"
}

# The tests of tests/runner/slow.txt. Not part of a full run: tests/long calls it.
stage_slow() {
    built && in_memory || return 1
    local failed=0
    nextest slow --run-ignored all -E "test(/$slow_pattern/)" || failed=1
    all_exist tests/runner/slow.txt "$(npm test --silent --prefix node/ui -- --list)" || failed=1
    CONSOLE_WORKERS=${CONSOLE_WORKERS:-2} npm test --silent --prefix node/ui -- --grep "$slow_pattern" && return "$failed"
}

stage_manual() { built && tests/manual/run; }

stage_install() {
    as_root || return 0
    built && PORTOLAN=${PORTOLAN:-$PORTOLAN_BIN} tests/install/run quick
}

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

# Links between documents lead somewhere, the book builds, every Rust file says what it is.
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
    check_book || failed=1
    return "$failed"
}

# Every page is in the book, mdBook builds it without a warning, and its links and their anchors lead somewhere.
check_book() {
    local failed=0 file
    while IFS= read -r file; do
        grep -qF "](${file#docs/})" docs/SUMMARY.md || { echo "error: $file is not in docs/SUMMARY.md" && failed=1; }
    done < <(git ls-files -co --exclude-standard 'docs/*.md' ':!docs/SUMMARY.md')
    if ! command -v mdbook >/dev/null || ! command -v python3 >/dev/null; then
        if [[ $is_quick ]]; then
            echo "the book: NOT built, mdbook or python3 is missing"
        else
            skip "mdbook or python3 is missing"
        fi
        return "$failed"
    fi
    MDBOOK_LOG=warn mdbook build docs --dest-dir "$scratch/book" 2>&1 | tee "$scratch/book.messages" || return 1
    [[ ! -s $scratch/book.messages ]] || { echo "error: mdbook has warnings" && failed=1; }
    python3 tests/runner/book_links.py "$scratch/book" && return "$failed"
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

as_root() { ((EUID == 0)) || ! skip "its tests need root"; }

# Builds, unless this run has done so, and sets PORTOLAN_BIN.
built() {
    [[ -e $scratch/build.messages ]] || stage_build
    [[ -e $scratch/built ]] || ! echo "the build failed" || return 1
    local target
    target=$(cargo metadata --no-deps --format-version 1 | grep -oP '"target_directory":"\K[^"]+')
    export PORTOLAN_BIN=${PORTOLAN_BIN:-$target/debug/portolan}
}

# nextest PROFILE [ARGUMENT...]: runs a profile of .config/nextest.toml; without arguments, all but the slow tests.
nextest() {
    built || return 1
    (($# > 1)) || set -- "$1" -E "not test(/$slow_pattern/)"
    # mawk would buffer its input, and so lose the end of a stage that runs out of time.
    local awk=(awk)
    ! command -v mawk >/dev/null || awk=(mawk -W interactive)
    cargo nextest run --workspace --cargo-quiet --color never --final-status-level none --profile "$@" 2>&1 |
        (trap '' TERM && exec "${awk[@]}" -f tests/runner/outcomes.awk)
    return "${PIPESTATUS[1]}"
}

# all_exist FILE [NAMES]: whether each line of a list is a part of the name of a Rust test, or of NAMES.
all_exist() {
    local failed=0 name names
    names=$(cargo nextest list --workspace --cargo-quiet --run-ignored all)${2-}
    while read -r name; do
        [[ $names == *"$name"* ]] || { echo "error: $1: no test matches $name" && failed=1; }
    done < <(grep '^[^#]' "$1")
    return "$failed"
}
