# Lets mosixctl take jobs of bash and zsh, such as %2. Only the shell knows their numbers, so it passes a
# line "PID JOB" for each argument that may be a job. The PID is 0 if there is no such job.
if [ -n "${BASH_VERSION-}${ZSH_VERSION-}" ] && [ -n "${PS1-}" ]; then
	_mosix_with_jobs() {
		local word leader listed= known=
		case ${1-} in --shell-jobs=*) listed=$1 && shift ;; esac
		for word; do
			word=${word#--pid=}
			case $word in %*) ;; *) continue ;; esac
			if [ -n "${ZSH_VERSION-}" ]; then
				{ leader=${jobstates[$word]-}; } 2>/dev/null # such as running:+:4711=running:4712=running
				leader=${leader%%=*}
				leader=${leader##*:}
			elif ! leader=$(jobs -p "$word" 2>/dev/null); then
				case $listed in *",$word:"*) leader=${listed#*",$word:"} && leader=${leader%%,*} ;; esac
			fi
			known="$known${leader:-0} $word
"
		done
		MOSIX_JOBS=$known command mosixctl "$@"
	}
	eval 'function mosixctl { _mosix_with_jobs "$@"; }' # this form also works if the alias below exists
	# In a pipeline, bash forgets its jobs before it calls a function. So an alias lists them: ,%1:4711,%+:4711
	if [ -n "${BASH_VERSION-}" ]; then
		_mosix_jobs() {
			jobs -l | sed -nE 's/^\[([0-9]+)\]\+ +([0-9]+).*/,%\1:\2,%+:\2,%%:\2,%:\2/p
				s/^\[([0-9]+)\]- +([0-9]+).*/,%\1:\2,%-:\2/p
				s/^\[([0-9]+)\] +([0-9]+).*/,%\1:\2/p' | tr -d '\n'
		}
		alias mosixctl='mosixctl --shell-jobs="$(_mosix_jobs)"'
	fi
fi
