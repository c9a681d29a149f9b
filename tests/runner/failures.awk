# Picks from the output of a failed stage the names of what failed, and then the messages: at most `most` lines.
# Knows the output of Rust's tests, the compiler, Playwright and tests/manual. Of other output it gives the end.

function keep(line) { messages[++kept] = line }

NF == 0 { next }
{
    gsub(/\033\[[0-9;]*m/, "")
    if (length($0) > 500) {
        $0 = substr($0, 1, 500)
        # The cut may have split a character.
        sub(/[^ -~]*$/, " ...")
    }
    recent[++count % 30] = $0
}

/^test .* \.\.\. FAILED$/ || /^FAILED / || /^ +✘ / || /^ +(FAIL|TIMEOUT|SIG[A-Z]+).* \[.*s\] / { names[++named] = recent[count % 30] }

# A story of the manual ends with its traceback.
/^FAILED / { for (at = (count > 10 ? count - 10 : 1); at <= count; at++) keep(recent[at % 30]) }
/^ *(failures:|note: run with `RUST_BACKTRACE|test result: )/ { left = 0 }
/^---- .* ----$/ { left = 1 }
/^ *thread .* panicked at / || /^error(\[E[0-9]+\])?: / { left = 10 }
/^ +[0-9]+\) \[.*\] › / { left = 24 }
left > 0 { keep(recent[count % 30]); left-- }

END {
    if (!kept) for (at = (count > 30 ? count - 29 : 1); at <= count; at++) keep(recent[at % 30])
    for (at = 1; at <= named && at <= most / 2; at++) print names[at]
    shown = at - 1
    for (at = 1; at <= kept && shown < most; at++) { print messages[at]; shown++ }
    if (shown < named + kept) print "(" named + kept - shown " more lines are in the stage's output above)"
}
