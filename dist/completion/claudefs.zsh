#compdef claudefs claudefsd claudefs-nfs
# SPDX-License-Identifier: MIT
# Completion for zsh. The program says what fits (src/cmd/complete.h).

local -a lines offers
local result=1
lines=(${(f)"$(${~words[1]} --complete "${(@Q)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null)"})
offers=("${(@)${(@)lines:#:files}/$'\t'/:}")
_describe word offers && result=0
(( ${lines[(Ie):files]} )) && _files && result=0
return result
