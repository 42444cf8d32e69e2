include(CheckLinkerFlag)
if(NOT HOLDFAST_SANITIZE)
  check_linker_flag(CXX "-fuse-ld=gold;-Wl,--fatal-warnings" HOLDFAST_HAS_GOLD)
endif()

function(holdfast_as_test target)
  target_link_libraries(${target} PUBLIC ${ARGN} GTest::gmock)
  if(holdfast_server IN_LIST ARGN)  # The tests call it through stubs, which it does not link itself.
    target_link_libraries(${target} PUBLIC holdfast_api)
  endif()
  target_compile_options(${target} PRIVATE ${HOLDFAST_TEST_OPTIONS})
  if(HOLDFAST_HAS_GOLD)  # It links faster than the default linker.
    target_link_options(${target} PRIVATE -fuse-ld=gold)
  endif()
endfunction()

# Sources in which tests spend more time than it takes to optimize them.
function(holdfast_optimized_sources name)
  cmake_parse_arguments(T "" "" "SOURCES;LIBS" ${ARGN})
  add_library(${name} OBJECT ${T_SOURCES})
  target_link_libraries(${name} PRIVATE ${T_LIBS})
  target_compile_options(${name} PRIVATE -O1)
endfunction()

# Links such sources before the program's own, because the linker keeps the first copy of an inline
# function. The build without units links them as usual, which tests/mutants expects.
function(holdfast_link_first program name)
  if(HOLDFAST_UNITS)
    target_link_options(${program} PRIVATE $<TARGET_OBJECTS:${name}>)
    set_property(TARGET ${program} APPEND PROPERTY LINK_DEPENDS $<TARGET_OBJECTS:${name}>)
  else()
    target_sources(${program} PRIVATE $<TARGET_OBJECTS:${name}>)
  endif()
endfunction()

holdfast_optimized_sources(holdfast_optimized_templates SOURCES optimized_templates.cc)

# What several test programs share.
function(holdfast_test_library name)
  cmake_parse_arguments(T "" "" "SOURCES;LIBS" ${ARGN})
  add_library(${name} STATIC ${T_SOURCES})
  holdfast_as_test(${name} ${T_LIBS})
endfunction()

holdfast_test_library(holdfast_test_main SOURCES main.cc)

include(${PROJECT_SOURCE_DIR}/cmake/test_labels.cmake)

# For tests/mutants: a line for each test, with its name, its program and its arguments.
set(holdfast_test_commands ${CMAKE_BINARY_DIR}/test_commands.txt)
file(WRITE ${holdfast_test_commands} "")
# For tests/deploy/labels_test.py, which checks that they do not use real time.
set(holdfast_deterministic_sources ${CMAKE_BINARY_DIR}/deterministic_sources.txt)
file(WRITE ${holdfast_deterministic_sources} "")

# A test of ctest that runs the cases in the sources after DETERMINISTIC or REAL_TIME. If it has
# both kinds, the second becomes a test of its own, with _real_time after the name. The program has
# the test's name, unless PROGRAM names one that it shares with other tests of the folder, which
# makes for fewer units and links. OWN_MAIN says that the sources define main().
function(holdfast_test name label)
  cmake_parse_arguments(T "OWN_MAIN" "PROGRAM" "DETERMINISTIC;REAL_TIME;LIBS" ${ARGN})
  set(program ${name})
  if(T_PROGRAM)
    set(program ${T_PROGRAM})
  endif()
  if(NOT TARGET ${program})
    add_executable(${program})
    holdfast_link_first(${program} holdfast_optimized_templates)
  endif()
  target_sources(${program} PRIVATE ${T_DETERMINISTIC} ${T_REAL_TIME})
  if(T_OWN_MAIN)
    holdfast_as_test(${program} ${T_LIBS} holdfast_source_path)
    holdfast_add_test(${name} ${label} REAL_TIME ${program})
    file(APPEND ${holdfast_test_commands} "${name} ${program}\n")
    return()
  endif()
  holdfast_as_test(${program} ${T_LIBS} holdfast_test_main)
  string(JOIN "," sources ${T_DETERMINISTIC} ${T_REAL_TIME})
  file(APPEND ${holdfast_test_commands} "${name} ${program} --sources=${sources}\n")
  foreach(timing DETERMINISTIC REAL_TIME)
    if(T_${timing})
      list(JOIN T_${timing} "," sources)
      holdfast_add_test(${name} ${label} ${timing} ${program} --sources=${sources})
      string(APPEND name _real_time)
    endif()
  endforeach()
  foreach(source IN LISTS T_DETERMINISTIC)
    file(APPEND ${holdfast_deterministic_sources} "${CMAKE_CURRENT_SOURCE_DIR}/${source}\n")
  endforeach()
endfunction()

# A test that runs a script of this folder, with the system's Python and the further arguments.
function(holdfast_python_test name label timing script)
  holdfast_add_test(${name} ${label} ${timing}
    ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${ARGN})
endfunction()

# Tests that compare with etcd are skipped without it. The system's is newer than conda-forge's.
find_program(HOLDFAST_TEST_ETCD etcd PATHS /usr/bin NO_DEFAULT_PATH)
find_program(HOLDFAST_TEST_ETCDCTL etcdctl PATHS /usr/bin NO_DEFAULT_PATH)
find_program(HOLDFAST_TEST_ETCD etcd)
find_program(HOLDFAST_TEST_ETCDCTL etcdctl)
add_library(holdfast_source_path STATIC outside_programs.cc scratch_dir.cc seed.cc source_path.cc)
target_include_directories(holdfast_source_path PUBLIC ${PROJECT_SOURCE_DIR})
target_compile_definitions(holdfast_source_path PRIVATE
  HOLDFAST_SOURCE_DIR="${PROJECT_SOURCE_DIR}" HOLDFAST_TEST_PYTHON="${HOLDFAST_TEST_PYTHON}"
  HOLDFAST_TEST_ETCD="${HOLDFAST_TEST_ETCD}" HOLDFAST_TEST_ETCDCTL="${HOLDFAST_TEST_ETCDCTL}")
target_link_libraries(holdfast_source_path PRIVATE GTest::gtest)
target_link_libraries(holdfast_test_main PUBLIC holdfast_source_path)

foreach(folder wall_clock history mutants tls secrets base storage replication wire link server client bench process
        accounts auth ctl compat deploy upgrade peers agent recovery ui manual
        providers workers_kv simulation sanitize ci lint last_release ansible)
  # The folder and those below it inherit this label, by which `./dev test` selects.
  set_property(DIRECTORY PROPERTY LABELS tests/${folder})
  add_subdirectory(${folder})
endforeach()
set_property(DIRECTORY PROPERTY LABELS "")
