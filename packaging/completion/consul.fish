# The binary generates the candidates. Fall back to file names if there are none.
function __consul_candidates
    set -lx COMP_LINE (commandline --cut-at-cursor --current-process | string collect)
    set -l candidates (/usr/bin/consul)
    if set -q candidates[1]
        printf '%s\n' $candidates
    else
        __fish_complete_path (commandline --cut-at-cursor --current-token)
    end
end
complete --command consul --no-files --arguments '(__consul_candidates)'
