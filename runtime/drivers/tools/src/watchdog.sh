#!/bin/sh
# Ends the processes of a tool when standard input closes, as it also does when the node is killed.
# $1 is the tool's first process, which leads a session. $2 is the number of seconds that it gets to
# exit, first by itself and then after SIGTERM.
leader=$1 grace=$2 groups=''
trap '' HUP INT TERM

# Programs such as `timeout` start process groups of their own.
list_groups() {
  if [ -r /proc/self/stat ]; then
    for file in /proc/[0-9]*/stat; do
      read -r line <"$file" || continue
      # shellcheck disable=SC2086 # After the name come the state, parent, group and session.
      set -- ${line##*) }
      if [ "$4" = "$leader" ] && [ "$1" != Z ]; then echo "$3"; fi
    done
  else
    # macOS shows no sessions, so this follows parents.
    ps -A -o pid= -o ppid= -o pgid= -o stat= | awk -v leader="$leader" '
      $4 !~ /^Z/ { parent[$1] = $2; group[$1] = $3 }
      END {
        ours[leader] = 1
        do {
          more = 0
          for (pid in parent)
            if (!(group[pid] in ours) && (parent[pid] in group) && (group[parent[pid]] in ours))
              ours[group[pid]] = more = 1
        } while (more)
        for (pid in group) if (group[pid] in ours) print group[pid]
      }'
  fi
}

# Without sessions, a group cannot be found again once its parent has ended.
send() {
  groups="$groups $(list_groups)"
  for group in $groups; do kill -s "$1" -- "-$group"; done
}

wait_for_exit() {
  left=$grace
  while [ "$left" -gt 0 ]; do
    sleep 1
    [ -n "$(list_groups)" ] || return 0
    left=$((left - 1))
  done
}

read -r _
if [ "$grace" -gt 0 ]; then
  wait_for_exit
  send TERM
  wait_for_exit
fi
# A process may start another group between the list and the signal.
send KILL
send KILL
