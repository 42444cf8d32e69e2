holdfast_test(server_changes_test server
  DETERMINISTIC change_model_test.cc change_plan_test.cc change_world.cc revision_metadata_test.cc
                revocations_test.cc
  LIBS holdfast_server)

holdfast_python_test(changes_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR})
