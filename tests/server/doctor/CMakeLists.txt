# What a member does for `doctor` and the web UI. The page itself is tested in tests/ui.
holdfast_test(server_doctor_test server
  DETERMINISTIC client_census_test.cc cluster_diagnosis_test.cc diagnosis_test.cc
    restore_checkup_test.cc shared_rounds_test.cc store_usage_test.cc visibility_test.cc
  LIBS holdfast_server)

# Debian's Python: it needs its grpcio.
holdfast_python_test(server_doctor_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
