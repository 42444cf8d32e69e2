add_compile_options(${HOLDFAST_MEMBER_OPTIONS})

# One folder a job (ARCHITECTURE.md). What is here puts them together.
foreach(folder config rpc rights apply peers request metrics kv watch lease mirror members
        maintenance concurrency auth changes tls http ui start)
  add_subdirectory(${folder})
endforeach()

add_library(holdfast_server STATIC replica.cc server.cc)
target_link_libraries(holdfast_server PUBLIC
  holdfast_server_auth holdfast_server_changes holdfast_server_concurrency holdfast_server_http
  holdfast_server_kv holdfast_server_lease holdfast_server_maintenance holdfast_server_mirror
  holdfast_server_page holdfast_server_start holdfast_server_tls holdfast_server_ui
  holdfast_server_watch holdfast_raft_log)

add_executable(holdfastd main.cc)
# jemalloc first, so that RocksDB, gRPC and we all allocate through it.
find_library(JEMALLOC jemalloc REQUIRED)
target_link_libraries(holdfastd PRIVATE ${JEMALLOC} holdfast_server holdfast_steady_absl)
