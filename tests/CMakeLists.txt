function(holdfast_as_test target)
  target_link_libraries(${target} PUBLIC ${ARGN} GTest::gmock)
  target_compile_options(${target} PRIVATE ${HOLDFAST_TEST_OPTIONS})
  set_property(TARGET ${target} PROPERTY HOLDFAST_UNIT_SOURCES ${HOLDFAST_TEST_UNIT_SOURCES})
endfunction()

# What several test programs share.
function(holdfast_test_library name)
  cmake_parse_arguments(T "" "" "SOURCES;LIBS" ${ARGN})
  add_library(${name} STATIC ${T_SOURCES})
  holdfast_as_test(${name} ${T_LIBS})
endfunction()

holdfast_test_library(holdfast_test_main SOURCES main.cc)

# For tests/mutants: a line for each test, with its name, its program and its arguments.
set(holdfast_test_commands ${CMAKE_BINARY_DIR}/test_commands.txt)
file(WRITE ${holdfast_test_commands} "")

# A test of ctest that runs the cases in SOURCES. Its program has the same name, unless PROGRAM names
# one that it shares with other tests of the folder, which makes for fewer units and links.
# OWN_MAIN says that SOURCES define main().
# Labels: unit, storage, raft, simulation, server, client, compat, deploy, process.
function(holdfast_test name label)
  cmake_parse_arguments(T "OWN_MAIN" "PROGRAM" "SOURCES;LIBS" ${ARGN})
  set(program ${name})
  set(selection "")
  if(T_PROGRAM)
    set(program ${T_PROGRAM})
    list(JOIN T_SOURCES "," selection)
    set(selection --sources=${selection})
  endif()
  if(NOT TARGET ${program})
    add_executable(${program})
  endif()
  target_sources(${program} PRIVATE ${T_SOURCES})
  if(T_OWN_MAIN)
    holdfast_as_test(${program} ${T_LIBS} holdfast_source_path)
  else()
    holdfast_as_test(${program} ${T_LIBS} holdfast_test_main)
  endif()
  add_test(NAME ${name} COMMAND ${program} ${selection})
  file(APPEND ${holdfast_test_commands} "${name} ${program} ${selection}\n")
  set_tests_properties(${name} PROPERTIES LABELS ${label} TIMEOUT 600)
  if(HOLDFAST_SANITIZE)  # An instrumented test runs many times slower.
    set_tests_properties(${name} PROPERTIES TIMEOUT 3600)
  endif()
endfunction()

# Tests that take a minute or more. They start first, so that none of them runs alone at the end.
function(holdfast_long_tests)
  set_tests_properties(${ARGN} PROPERTIES COST 100)
endfunction()

# Tests that compare with etcd are skipped without it. The system's is newer than conda-forge's.
find_program(HOLDFAST_TEST_ETCD etcd PATHS /usr/bin NO_DEFAULT_PATH)
find_program(HOLDFAST_TEST_ETCDCTL etcdctl PATHS /usr/bin NO_DEFAULT_PATH)
find_program(HOLDFAST_TEST_ETCD etcd)
find_program(HOLDFAST_TEST_ETCDCTL etcdctl)
add_library(holdfast_source_path STATIC outside_programs.cc source_path.cc)
target_include_directories(holdfast_source_path PUBLIC ${PROJECT_SOURCE_DIR})
target_compile_definitions(holdfast_source_path PRIVATE
  HOLDFAST_SOURCE_DIR="${PROJECT_SOURCE_DIR}" HOLDFAST_TEST_PYTHON="${HOLDFAST_TEST_PYTHON}"
  HOLDFAST_TEST_ETCD="${HOLDFAST_TEST_ETCD}" HOLDFAST_TEST_ETCDCTL="${HOLDFAST_TEST_ETCDCTL}")
target_link_libraries(holdfast_test_main PUBLIC holdfast_source_path)

foreach(folder wall_clock history mutants tls secrets base storage replication wire link server client bench process
        accounts auth ctl compat headers deploy upgrade peers agent recovery ui manual
        providers workers_kv sanitize)
  # The folder and those below it inherit this label, by which `./dev test` selects.
  set_property(DIRECTORY PROPERTY LABELS tests/${folder})
  add_subdirectory(${folder})
endforeach()
set_property(DIRECTORY PROPERTY LABELS "")
