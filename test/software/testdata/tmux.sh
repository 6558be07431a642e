# what: tmux with a shell inside: its server, its client on a terminal, what is typed and shown
# needs: tmux script
# packages: tmux bsdutils
export TERM=xterm LC_ALL=C.UTF-8 SHELL=/bin/bash
t="tmux -S $PWD/sock -f /dev/null"
shell="exec env PS1='\\#> ' bash --norc --noprofile" # the prompt counts the commands
soon() { for i in $(seq 400); do "$@" 2> /dev/null && return; sleep 0.05; done; echo "not true: $*"; }
shows() { $t capture-pane -p -t "$1" | grep -q -e "$2"; }
runs() { [ "$($t display -p -t "$1" '#{pane_current_command}')" = "$2" ]; }
has_size() { [ "$(stty -F "$($t display -p -t "$1" '#{pane_tty}')" size)" = "$2" ]; }
# Text that is typed before the prompt appears would show twice.
enter() { soon shows "$1" "^$2> *\$"; $t send-keys -t "$1" "$3" Enter; }
# The shell draws its prompt again for a new size. Nothing shows when it is done.
resized() { soon has_size "$1" "$2"; sleep 2; }
$t new-session -d -x 80 -y 24 -s one "$shell"
mkfifo keyboard # stays open, because script sends extra characters at the end of its input
exec 9<> keyboard
script -q -c "stty rows 24 cols 80; $t attach -t one" typescript <&9 > /dev/null 2>&1 &
resized one "23 80"
for n in 1 2 3 4; do
	enter one $n "x=0; for i in \$(seq 20000); do x=\$(( (x*31+i) % 1000003 )); done; echo sum $n \$x"
done
soon shows one '^5>'
$t split-window -t one -h "$shell"
enter one.1 1 "seq 1 40 | tail -n 3; echo half \$((COLUMNS))"
soon shows one.1 '^2>'
resized one.0 "23 40"
$t resize-pane -t one.1 -x 20
resized one.1 "23 20"
enter one.1 2 "echo now \$(stty size)"
enter one.0 5 cat
soon runs one.0 cat
$t send-keys -t one.0 "what is typed comes back" Enter
returned() { [ "$($t capture-pane -p -t one.0 | grep -c '^what is typed')" = 2 ]; }
soon returned
$t send-keys -t one.0 C-d
enter one.0 6 "sleep 100"
soon runs one.0 sleep
$t send-keys -t one.0 C-c
enter one.0 7 "echo status \$?"
soon shows one.0 '^8>'
soon shows one.1 '^3>'
echo "--- left"
$t capture-pane -p -t one.0
echo "--- right"
$t capture-pane -p -t one.1
$t list-panes -t one -F '#{pane_index} #{pane_width}x#{pane_height} #{pane_current_command}'
$t send-keys -t one.1 exit Enter
$t send-keys -t one.0 exit Enter
for i in $(seq 100); do $t has-session 2> /dev/null || break; sleep 0.1; done
$t has-session 2> /dev/null || echo gone
wait
