holdfast_test(json_schema_test server DETERMINISTIC json_schema_test.cc
  LIBS holdfast_json_schema nlohmann_json::nlohmann_json)

holdfast_python_test(schemas_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_tests_need_last_release(schemas_test)
