executable('s3_driver', files('driver.c'), include_directories: inc, link_with: cmd_libs, dependencies: cmd_deps)
