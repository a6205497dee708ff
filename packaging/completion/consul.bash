# The binary generates the candidates.
complete -o default -C /usr/bin/consul consul
