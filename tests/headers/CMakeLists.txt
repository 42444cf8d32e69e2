# Every header compiles by itself. Units would hide that it does not: there each source stands behind
# the includes of others. `./dev lint` builds the objects of the headers that a change can affect.
file(GLOB_RECURSE headers RELATIVE ${PROJECT_SOURCE_DIR}
  ${PROJECT_SOURCE_DIR}/base/*.h ${PROJECT_SOURCE_DIR}/storage/*.h
  ${PROJECT_SOURCE_DIR}/protocol/*.h ${PROJECT_SOURCE_DIR}/workers_kv/*.h
  ${PROJECT_SOURCE_DIR}/wire/*.h ${PROJECT_SOURCE_DIR}/agent/*.h
  ${PROJECT_SOURCE_DIR}/replication/*.h ${PROJECT_SOURCE_DIR}/server/*.h
  ${PROJECT_SOURCE_DIR}/client/*.h ${PROJECT_SOURCE_DIR}/bench/*.h ${PROJECT_SOURCE_DIR}/deploy/*.h
  ${PROJECT_SOURCE_DIR}/tests/*.h)
set(sources "")
foreach(header IN LISTS headers)
  set(source ${CMAKE_CURRENT_BINARY_DIR}/alone/${header}.cc)
  file(CONFIGURE OUTPUT ${source} CONTENT "#include \"${header}\"\n")
  list(APPEND sources ${source})
endforeach()
add_library(holdfast_headers OBJECT EXCLUDE_FROM_ALL ${sources})
target_compile_options(holdfast_headers PRIVATE -O0 -g0)
target_link_libraries(holdfast_headers PRIVATE
  holdfast_drills holdfast_ctl holdfast_testing holdfast_server holdfast_compat holdfast_scenario
  holdfast_simulation GTest::gmock)
