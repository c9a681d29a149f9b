# Passes nextest's output on, with the tests of $PORTOLAN_SKIPPED as "NOT RUN" in place of their failures. Fails if
# another test failed, or if nextest did not run to its end.

function is_skipped(name,    line, found, list) {
    list = ENVIRON["PORTOLAN_SKIPPED"]
    while ((getline line <list) > 0) if (index(line, "SKIPPED: " name ": ") == 1) found = 1
    close(list)
    return found
}

/^ +[A-Z][A-Za-z+ -]* \[[ >0-9.]+s\] / { is_hidden = 0 }
/^ +FAIL.* \[[ 0-9.]+s\] / && is_skipped($NF) { skipped++; is_hidden = 1; print "     NOT RUN " $NF }
/^ +Summary \[/ {
    sub(/^[^]]*\] /, "")
    total = $1; passed = $4; is_hidden = 1
    print "tests: " passed " passed, " total - passed - skipped " failed, " skipped + 0 " skipped"
}
!is_hidden { print; fflush() }

END { exit !(total ~ /^[1-9][0-9]*$/ && passed + skipped == total) }
