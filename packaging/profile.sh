# Lets mosixctl take jobs of bash, such as %2. Only the shell knows their numbers.
if [ -n "${BASH_VERSION-}" ] && [ -n "${PS1-}" ]; then
	mosixctl() {
		local word leader
		case ${1-} in migrate | lock | unlock | explain | why-not)
			for word; do
				shift
				case $word in
				%*)
					leader=$(jobs -p "$word") && [ -n "$leader" ] || return 2
					set -- "$@" $(pgrep -g "$leader" 2>/dev/null || echo "$leader")
					;;
				*) set -- "$@" "$word" ;;
				esac
			done
			;;
		esac
		command mosixctl "$@"
	}
fi
