#!/usr/bin/env bash
# demo.sh FOLDER: three real nodes, a failover, the console and the simulator, with the programs in
# that folder. In a terminal the nodes then run until Ctrl-C, unless ONCE=1.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Logs are shown as text, wherever they are shown.
export NO_COLOR=1

# The port that the laptop's API has by default.
api_port=9337
# Seconds for one step; each takes less than one where nothing else runs.
patience=60

folder=
# Lists, because the bash of macOS has no maps.
names=()
pids=()

say() { printf 'demo: %s\n' "$*"; }

fail() { # fail WHY: says it, with what the nodes have logged
  local name
  for name in ${names[@]+"${names[@]}"}; do
    printf -- '--- log of node %s\n' "$name"
    cat "$folder/$name.log"
  done >&2
  printf 'demo: FAILED: %s\n' "$*" >&2
  exit 1
}

clean_up() {
  # A second Ctrl-C must not leave a node behind.
  trap '' INT TERM HUP
  local deadline=$((SECONDS + 10))
  [ ${#pids[@]} -eq 0 ] || kill "${pids[@]}" 2>/dev/null || true
  while [ ${#pids[@]} -gt 0 ] && kill -0 "${pids[@]}" 2>/dev/null; do
    if [ "$SECONDS" -ge "$deadline" ]; then
      kill -KILL "${pids[@]}" 2>/dev/null || true
    fi
    sleep 0.1
  done
  [ -z "$folder" ] || rm -rf "$folder"
}

trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

all_alive() { # all_alive WHAT
  local at
  for at in "${!pids[@]}"; do
    kill -0 "${pids[$at]}" 2>/dev/null || fail "$1: node ${names[$at]} has ended"
  done
}

within() { # within WHAT COMMAND...: tries until it succeeds, the nodes live and the time lasts
  local what=$1 deadline=$((SECONDS + patience))
  shift
  until "$@"; do
    all_alive "$what"
    [ "$SECONDS" -lt "$deadline" ] || fail "$what: not within $patience s"
    sleep 0.1
  done
}

node() { # node NAME ARGUMENT...: the program on a node's home
  local name=$1
  shift
  "$program" --home "$folder/$name" "$@"
}

printed() { # printed NAME KEY: what a node said of itself when it started
  sed -n "s|^$2 ||p" "$folder/$1.log"
}

ready() { grep -qx ready "$folder/$1.log"; }

serve() { # serve NAME ADDRESS ARGUMENT...: starts a node whose API is at an address
  local name=$1 api=$2
  shift 2
  : >"$folder/$name.log"
  # The program itself and no shell around it is what gets the signals.
  "$program" --home "$folder/$name" serve --api "$api" --console 127.0.0.1:0 \
    --listen 127.0.0.1:0 "$@" >"$folder/$name.log" 2>&1 </dev/null &
  pids+=($!)
  names+=("$name")
  within "node $name starts" ready "$name"
}

taken() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

step() { printf '\n== %s\n' "$*"; }
shown() { printf '$ %s\n' "$*"; }

provide() { serve "$1" 127.0.0.1:0 --model builtin --threads 1 --join "$ticket"; }

request() { # request PROMPT
  printf '{"model":"builtin","temperature":0,"stream":true,'
  printf '"messages":[{"role":"user","content":"%s"}]}' "$1"
}

post() { # post PROMPT [OPTION...]
  curl -sSN --noproxy '*' --max-time "$patience" "$api/chat/completions" \
    -H 'content-type: application/json' -d "$(request "$1")" "${@:2}" 2>&1
}

answers() { post Hello --fail -H "x-mesh-node: $(printed "$1" node)" >/dev/null; }

show_request() {
  shown "curl -N $api/chat/completions -H 'content-type: application/json' \\"
  printf "    -d '%s'\n" "$(request "$1" | sed $'s/"messages/\\\n         &/')"
}

# Prints the answer as it arrives. Leaves it in $answer, and its providers' places in $providers.
ask() { # ask PROMPT [TEXT]: kills the provider when the answer has reached that text
  local line at ids=()
  for at in "${!names[@]}"; do ids[at]=$(printed "${names[at]}" node); done
  answer='' providers=()
  while IFS= read -r line; do
    if [[ $line =~ \"content\":\"([^\"\\]*)\" ]]; then
      printf '%s' "${BASH_REMATCH[1]}"
      answer+=${BASH_REMATCH[1]}
    fi
    for at in "${!ids[@]}"; do
      # A header names the first provider, and a comment in the stream each later one.
      [[ $line == *served[-\ ]by*"${ids[at]}"* ]] || continue
      [ ${#providers[@]} -eq 0 ] || printf '\n[%s was killed]\n' "${names[providers[0]]}"
      printf '[%s] ' "${names[at]}"
      providers+=("$at")
    done
    if [ $# -eq 2 ] && [[ $answer == "$2"* ]]; then
      disown "${pids[providers[0]]}"
      kill -KILL "${pids[providers[0]]}"
      set -- "$1"
    fi
  done < <(post "$1" --include | tee "$folder/body")
  printf '\n'
}

shows_restart() {
  node laptop console --once >"$folder/tree" && grep -Eq 'Router +running +1$' "$folder/tree"
}

[ $# -eq 1 ] || fail "run \`make demo\`, which builds the programs"
program=${1#"$PWD"/}/mesh-node
simulator=${1#"$PWD"/}/mesh-sim
folder=$(mktemp -d)

step "1. Three real nodes answer an OpenAI request. The laptop has no model."
! taken "$api_port" || api_port=0
serve laptop "127.0.0.1:$api_port"
api=$(printed laptop api)
ticket=$(node laptop ticket new --name demo 2>"$folder/said") ||
  fail "no ticket was created: $(<"$folder/said")"
for name in tower mac; do provide "$name"; done
for name in tower mac; do within "$name joins" answers "$name"; done
prompt='Reply with exactly one word: PONG'
show_request "$prompt"
ask "$prompt"
[ "$answer" = PONG ] || fail "the answer is not PONG: $(<"$folder/body")"

step "2. The provider is killed in mid-answer, and the other one continues."
prompt='Count from 1 to 100'
show_request "$prompt"
for attempt in 1 2 3 4 5; do
  ask "$prompt" '1, 2, 3'
  [ "$answer, " = "$(printf '%s, ' {1..100})" ] || fail "the text is wrong: $(<"$folder/body")"
  at=${providers[0]}
  name=${names[at]}
  unset "names[at]" "pids[at]"
  provide "$name"
  within "$name returns" answers "$name"
  [ ${#providers[@]} -eq 1 ] || break
  # The built-in model is tiny: the whole answer takes a fraction of a second.
  [ "$attempt" -lt 5 ] || fail "every answer was complete before its provider was killed"
  echo "The answer was complete before the kill. Asking again."
done
echo "No number is missing or repeated, and $name is running again. To kill it yourself:"
shown "kill -9 $!"

step "3. The console restarts an actor, and shows it in the supervision tree."
shown "$program --home $folder/laptop console --restart router"
node laptop console --restart router >/dev/null || fail "the router was not restarted"
shown "$program --home $folder/laptop console --once"
within "the console shows the restart" shows_restart
awk '/^[^ ]/ { shown = /^(actor|gateway)/ } shown { print; next } /^ / { more++ }
  END { print "(and " more " more actors)" }' "$folder/tree"
within "the new router routes" answers tower

step "4. Fifty simulated nodes, with NATs and a late joiner, converge. Twice."
scenario=simulation/scenarios/90_fifty_nodes_converge.toml
shown "$simulator scenario $scenario"
for run in 1 2; do
  "$simulator" scenario "$scenario" >"$folder/run$run" 2>&1 || fail "$(<"$folder/run$run")"
  sed -nE 's/^(seed .* trace .{16}).*/\1/p' "$folder/run$run" | grep . || fail "there is no digest"
done
cmp -s "$folder/run1" "$folder/run2" || fail "the two runs differ"
echo "The digests match: a seed replays every step."

echo
say "all four steps passed in $SECONDS s"
[ "${ONCE:-0}" != 1 ] && [ -t 0 ] || exit 0
# Ctrl-C is how it is meant to end.
trap 'exit 0' INT TERM
say "the nodes run until Ctrl-C: try the commands above, or $program --home $folder/laptop open"
wait "${pids[0]}" || fail "the laptop's node has ended"
