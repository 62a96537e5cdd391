# SPDX-License-Identifier: MIT
# Completion of claudefs, claudefsd and claudefs-nfs for bash. The program says what fits (src/cmd/complete.h).

_claudefs() {
    local cur prev words cword word
    _init_completion -n := || return
    while IFS=$'\t' read -r word _; do
        if [[ $word == :files ]]; then
            compopt -o default
        else
            COMPREPLY+=("$word")
        fi
    done < <("${1/#\~\//$HOME/}" --complete "${words[@]:1:cword-1}" "$cur" 2>/dev/null)
}

complete -F _claudefs claudefs claudefsd claudefs-nfs
