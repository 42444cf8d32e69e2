# Debian's Python, for its grpcio.
foreach(test rollback_test second_store_test space_test migrate_test endpoints_test
    small_machines_test store_choice_test)
  holdfast_python_test(recovery_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()

# A story with every step takes seven minutes, so ctest runs two shorter ones with fixed seeds.
function(seeded_recovery_test name seed)
  string(JOIN "," steps ${ARGN})
  holdfast_python_test(${name} process REAL_TIME seeded_test.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR} HOLDFAST_SEED=${seed} HOLDFAST_STEPS=${steps})
endfunction()

seeded_recovery_test(recovery_seeded_disks_test 1 lose_disk put_one_back replace_machine
  interrupt_joiner fill_disk crash put_all_back put_majority_back restore_in_place
  restore_for_a_test restore_elsewhere)
seeded_recovery_test(recovery_seeded_forces_test 2 force_standby force_laggard force_then_restore
  put_back_before_force old_members_reach_clients)
