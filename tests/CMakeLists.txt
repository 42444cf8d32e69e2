# One binary a folder keeps link time low. Labels: unit, storage, raft, server, client, process.
function(holdfast_as_test target)
  target_link_libraries(${target} PUBLIC ${ARGN} GTest::gmock GTest::gtest_main)
  target_compile_options(${target} PRIVATE ${HOLDFAST_TEST_OPTIONS})
endfunction()

# What several test programs share.
function(holdfast_test_library name)
  cmake_parse_arguments(T "" "" "SOURCES;LIBS" ${ARGN})
  add_library(${name} STATIC ${T_SOURCES})
  holdfast_as_test(${name} ${T_LIBS})
endfunction()

function(holdfast_test name label)
  cmake_parse_arguments(T "" "" "SOURCES;LIBS" ${ARGN})
  add_executable(${name} ${T_SOURCES})
  holdfast_as_test(${name} ${T_LIBS})
  add_test(NAME ${name} COMMAND ${name})
  set_tests_properties(${name} PROPERTIES LABELS ${label} TIMEOUT 600)
endfunction()

add_library(holdfast_source_path STATIC source_path.cc)
target_include_directories(holdfast_source_path PUBLIC ${PROJECT_SOURCE_DIR})
target_compile_definitions(holdfast_source_path PRIVATE
  HOLDFAST_SOURCE_DIR="${PROJECT_SOURCE_DIR}")

foreach(folder wall_clock history mutants tls secrets base storage replication wire link server client bench process
        accounts auth ctl compat headers deploy upgrade peers agent ui)
  add_subdirectory(${folder})
endforeach()
