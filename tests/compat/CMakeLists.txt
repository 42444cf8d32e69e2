# The same requests to a real etcd and to holdfastd. cases/*.cases are read when it runs: a changed
# case needs no build.
add_library(holdfast_compat STATIC
  case_file.cc checklist.cc grpc_call.cc http_call.cc masks.cc program.cc session.cc
  session_programs.cc suite.cc target.cc)
target_include_directories(holdfast_compat PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
holdfast_as_test(holdfast_compat
  holdfast_warnings holdfast_local_cluster nlohmann_json::nlohmann_json OpenSSL::Crypto
  holdfast_source_path Threads::Threads)

add_executable(holdfast-compat main.cc)
holdfast_as_test(holdfast-compat holdfast_compat holdfast_source_path CLI11::CLI11)
holdfast_link_first(holdfast-compat holdfast_optimized_templates)
add_dependencies(holdfast-compat holdfastd)
# One group at a time, because several would need more than the one core that a test gets.
holdfast_add_test(holdfast_compat compat REAL_TIME holdfast-compat --parallel 1)
holdfast_add_test(holdfast_compat_tls compat REAL_TIME holdfast-compat --parallel 1 --tls)
# The cases expect the answers of etcd 3.4.23, and some earlier ones differ.
execute_process(COMMAND ${HOLDFAST_TEST_ETCD} --version OUTPUT_VARIABLE etcd_says ERROR_QUIET)
if(etcd_says MATCHES "etcd Version: ([0-9.]+)" AND CMAKE_MATCH_1 VERSION_LESS 3.4.23)
  set_tests_properties(holdfast_compat holdfast_compat_tls PROPERTIES DISABLED ON)
endif()

# The suite's own parts, its checklist, and that every reason stands in the documentation.
holdfast_test(compat_test compat PROGRAM compat_tests
  REAL_TIME compat_test.cc LIBS holdfast_compat holdfast_source_path)

holdfast_test(outside_clients_test compat PROGRAM compat_tests
  REAL_TIME outside_clients_test.cc LIBS holdfast_compat holdfast_source_path)
add_dependencies(compat_tests holdfastd)
