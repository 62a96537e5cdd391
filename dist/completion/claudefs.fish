# SPDX-License-Identifier: MIT
# Completion for fish. The program says what fits (src/cmd/complete.h).
# This file is installed under the name of each program.

function __claudefs_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    command -q $words[1]; or return
    for line in (command $words[1] --complete $words[2..-1] "$typed" 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$typed"
        else
            printf '%s\n' $line
        end
    end
end

complete -c (status basename | string replace .fish '') -f -a '(__claudefs_complete)'
