# Beside a real etcd, where it is installed.
holdfast_test(server_concurrency_test process
  REAL_TIME concurrency_compare_test.cc concurrency_faults_test.cc concurrency_test.cc
          concurrency_test_util.cc forwarders.cc
  LIBS holdfast_server holdfast_local_cluster)
add_dependencies(server_concurrency_test holdfastd)
