add_subdirectory(disk)
add_subdirectory(log)
add_subdirectory(mvcc)
