# Debian's Python, for its grpcio.
foreach(test rollback_test second_store_test space_test migrate_test endpoints_test
    first_quorum_test restore_room_test small_machines_test store_choice_test founding_test)
  holdfast_python_test(recovery_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()
holdfast_python_test(recovery_damaged_segment_test process REAL_TIME damaged_segment_test.py
  ${CMAKE_BINARY_DIR})
