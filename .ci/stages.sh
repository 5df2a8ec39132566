# What `.ci/run` and `.ci/nightly` share. They set END, the seconds in which everything has to be over, so that a stage that hangs is
# stopped and named. Then they source this file in the repository's root, call `stage`, and end with `finish`.
unset VIRTUAL_ENV UV_PROJECT_ENVIRONMENT PYTHONDONTWRITEBYTECODE
export CI="${CI:-true}" PY_COLORS=0 NO_COLOR=1 UV_PYTHON_DOWNLOADS=never PIP_DISABLE_PIP_VERSION_CHECK=1
room=$(mktemp -d)
trap 'rm -rf "$room"' EXIT

bounded() { timeout --kill-after=20 "$((END - SECONDS > 10 ? END - SECONDS : 10))" "$@"; }

stage() { # name, command …; it ends when the command does, whoever else still holds what that writes to
    local name=$1 began=$SECONDS verdict=ok log="$room/$1.log" running
    shift
    printf '\n==> %s\n' "$name"
    : >"$log"
    "$@" </dev/null >"$log" 2>&1 &
    running=$!
    tail -n +1 -f -s 0.2 --pid="$running" "$log"
    wait "$running" || { verdict=FAILED; echo "$name" >>"$room/failures"; }
    printf '==> %s: %s, %d s (from %d s to %d s)\n' "$name" "$verdict" "$((SECONDS - began))" "$began" "$SECONDS" | tee -a "$room/times"
}

begin_beside() { # command …; its stages run beside the next ones, and print at `end_beside`
    "$@" >"$room/beside.out" 2>&1 &
    beside=$!
}

end_beside() {
    wait "$beside" || echo "the stages beside the others" >>"$room/failures"
    cat "$room/beside.out"
}

count() { # the tests of all stages that had one of these outcomes, by the closing lines of pytest
    cat "$room"/*.log | grep -E '^=* ?[0-9]+ [a-z]+.* in [0-9.]+s' | grep -oE "[0-9]+ ($1)" | awk '{ sum += $1 } END { print sum + 0 }'
}

finish() {
    printf '\n'
    cat "$room/times"
    echo "==> all stages: $SECONDS s"
    grep -h '^NOT TESTED: ' "$room"/*.log
    sed 's/^/failed: /' "$room/failures" 2>/dev/null || echo "all stages passed"
    echo "$(count passed) passed, $(count 'failed|error') failed, $(count skipped) skipped"
    [ ! -e "$room/failures" ]
    exit
}
