# The linearizability checker: for the simulator and for the process tests.
add_library(holdfast_history STATIC history.cc)
target_link_libraries(holdfast_history PUBLIC holdfast_base)
holdfast_test(history_test unit DETERMINISTIC history_test.cc LIBS holdfast_history)
