holdfast_python_test(peers_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(peers_sites_test process REAL_TIME sites_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(peers_etcd_metrics_test process REAL_TIME etcd_metrics_test.py
  ${CMAKE_BINARY_DIR})
