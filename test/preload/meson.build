# A program that knows nothing of ClaudeFS. test/system/preload.py runs it under claudefs run.
executable('preload_check', files('check.c'), dependencies: dependency('threads'),
  c_args: '-fno-sanitize=all', link_args: '-fno-sanitize=all')
