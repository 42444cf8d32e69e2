# Fails if an edit has made two sources of one unit declare the same name, so that CMake has to form
# the units again. `./dev build` runs this after a build has failed.
#   cmake -DBUILD=BUILD_DIR -P cmake/check_units.cmake
cmake_minimum_required(VERSION 4.4)
include(${CMAKE_CURRENT_LIST_DIR}/declared_names.cmake)

file(STRINGS ${BUILD}/units/list.txt units)
foreach(unit IN LISTS units)
  file(STRINGS ${unit} sources)
  list(TRANSFORM sources REPLACE "^#include \"(.*)\"$" "\\1")
  set(seen "")
  foreach(source IN LISTS sources)
    holdfast_declared_names(${CMAKE_CURRENT_LIST_DIR}/../${source} names)
    foreach(name IN LISTS names)
      if(name IN_LIST seen)
        message(FATAL_ERROR "${source} and another source of its unit both declare ${name}.")
      endif()
    endforeach()
    list(APPEND seen ${names})
  endforeach()
endforeach()
