# Compiles several sources of a target together as one translation unit (a unity build). Most of the
# compiler's time goes to the headers of gRPC, Protobuf and Abseil and to their templates, and a
# unit does that work once for all its sources. Two sources that declare the same name never share a
# unit, so several files can each have their own kPoll. Only declarations that start in the first
# column are detected. An edit does not form the units again, unless it causes a clash
# (check_units.cmake).
#
# CMake's UNITY_BUILD is not used, because it does not check for clashing names. It also includes
# sources by their absolute paths, so a compiler cache would miss all of them in another clone.
option(HOLDFAST_UNITS "Compile several sources at a time; OFF: each by itself, as tools want it" ON)
set(HOLDFAST_UNIT_SOURCES 48 CACHE STRING
  "Sources in one unit. More makes a whole build faster, and a rebuild after an edit slower")

# The headers that are slowest to compile, slowest first. Sources that need the same ones share
# units.
set(holdfast_costly_headers "^CLI/" "^nlohmann/json\\.hpp$" "\\.grpc\\.pb\\.h$|^grpcpp/[a-z_]+\\.h$")

# Sets `result` to a bit mask of the holdfast_costly_headers that the file includes, directly or
# through Holdfast's own headers. The slowest header has the highest bit.
function(holdfast_header_cost path result)
  get_property(cost GLOBAL PROPERTY holdfast_cost_${path})
  if("${cost}" STREQUAL "")
    set(cost 0)
    # Stops the recursion if headers include each other.
    set_property(GLOBAL PROPERTY holdfast_cost_${path} 0)
    file(STRINGS ${path} headers REGEX "^#include [<\"].*\\.h")
    list(TRANSFORM headers REPLACE "^#include .([^>\"]+).*" "\\1")
    foreach(header IN LISTS headers)
      set(bits 0)
      if(EXISTS ${PROJECT_SOURCE_DIR}/${header})
        holdfast_header_cost(${PROJECT_SOURCE_DIR}/${header} bits)
      else()
        foreach(pattern IN LISTS holdfast_costly_headers)
          string(APPEND bits " * 2")
          if(header MATCHES "${pattern}")
            set(bits "(${bits} + 1)")
          endif()
        endforeach()
      endif()
      math(EXPR cost "${cost} | (${bits})")
    endforeach()
    set_property(GLOBAL PROPERTY holdfast_cost_${path} ${cost})
  endif()
  set(${result} ${cost} PARENT_SCOPE)
endfunction()

include(${CMAKE_CURRENT_LIST_DIR}/declared_names.cmake)
file(WRITE ${PROJECT_BINARY_DIR}/units/list.txt "")

# Replaces the sources of `target` with units. Generated sources, and those with the property
# SKIP_UNITY_BUILD_INCLUSION, are compiled separately.
function(holdfast_unite target)
  get_target_property(sources ${target} SOURCES)
  get_target_property(folder ${target} SOURCE_DIR)
  set(kept "")
  set(united "")
  foreach(source IN LISTS sources)
    cmake_path(ABSOLUTE_PATH source BASE_DIRECTORY ${folder} NORMALIZE OUTPUT_VARIABLE path)
    cmake_path(IS_PREFIX PROJECT_BINARY_DIR ${path} NORMALIZE alone)
    if(source MATCHES "\\.cc$" AND NOT alone)
      get_source_file_property(alone ${path} TARGET_DIRECTORY ${target} SKIP_UNITY_BUILD_INCLUSION)
    endif()
    if(alone OR NOT source MATCHES "\\.cc$")
      list(APPEND kept ${source})
    else()
      holdfast_header_cost(${path} cost)
      list(APPEND united "${cost} ${path}")
    endif()
  endforeach()
  list(SORT united ORDER DESCENDING)
  list(TRANSFORM united REPLACE "^[0-9] " "")
  list(LENGTH united count)
  math(EXPR enough "(${count} + ${HOLDFAST_UNIT_SOURCES} - 1) / ${HOLDFAST_UNIT_SOURCES}")
  set(units 0)  # The number of units. Unit N is described by includes_N, names_N and count_N.
  foreach(path IN LISTS united)
    holdfast_declared_names(${path} names)
    set(unit 0)
    set(full "")  # A unit that is full, but has none of these names.
    while(unit LESS units)
      set(common ${names_${unit}})
      list(REMOVE_ITEM common "" ${names})
      list(LENGTH common left)
      list(LENGTH names_${unit} all)
      if(left EQUAL all AND count_${unit} LESS HOLDFAST_UNIT_SOURCES)
        break()
      elseif(left EQUAL all)
        set(full ${unit})
      endif()
      math(EXPR unit "${unit} + 1")
    endwhile()
    # Overfilling a unit by a few sources costs less than another unit for those few.
    if(unit EQUAL units AND units GREATER_EQUAL enough AND NOT full STREQUAL "")
      set(unit ${full})
    elseif(unit EQUAL units)
      math(EXPR units "${units} + 1")
      set(count_${unit} 0)
      set(names_${unit} "")
      set(includes_${unit} "")
    endif()
    cmake_path(RELATIVE_PATH path BASE_DIRECTORY ${PROJECT_SOURCE_DIR})
    string(APPEND includes_${unit} "#include \"${path}\"\n")
    list(APPEND names_${unit} ${names})
    math(EXPR count_${unit} "${count_${unit}} + 1")
    set(first_${unit} ${PROJECT_SOURCE_DIR}/${path})
  endforeach()
  set(unit 0)
  while(unit LESS units)
    if(count_${unit} EQUAL 1)
      list(APPEND kept ${first_${unit}})
    else()
      set(file ${PROJECT_BINARY_DIR}/units/${target}_${unit}.cc)
      file(CONFIGURE OUTPUT ${file} CONTENT "${includes_${unit}}")
      file(APPEND ${PROJECT_BINARY_DIR}/units/list.txt "${file}\n")
      list(APPEND kept ${file})
    endif()
    math(EXPR unit "${unit} + 1")
  endwhile()
  set_property(TARGET ${target} PROPERTY SOURCES ${kept})
  # gcc assumes that every class in an included file is also visible to other files.
  target_compile_options(${target} PRIVATE $<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-subobject-linkage>)
  # Most of what gcc allocates stays in use, so collecting garbage below 1 GiB only takes time.
  target_compile_options(${target} PRIVATE
    $<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=1048576>)
endfunction()

# Lists the libraries and programs of a directory and its subdirectories.
function(holdfast_compiled_targets folder result)
  set(compiled "")
  get_property(targets DIRECTORY ${folder} PROPERTY BUILDSYSTEM_TARGETS)
  foreach(target IN LISTS targets)
    get_target_property(type ${target} TYPE)
    if(type MATCHES "_LIBRARY|EXECUTABLE" AND NOT type MATCHES "INTERFACE")
      list(APPEND compiled ${target})
    endif()
  endforeach()
  get_property(below DIRECTORY ${folder} PROPERTY SUBDIRECTORIES)
  foreach(folder IN LISTS below)
    holdfast_compiled_targets(${folder} targets)
    list(APPEND compiled ${targets})
  endforeach()
  set(${result} ${compiled} PARENT_SCOPE)
endfunction()

if(HOLDFAST_UNITS)
  holdfast_compiled_targets(${PROJECT_SOURCE_DIR} targets)
  foreach(target IN LISTS targets)
    holdfast_unite(${target})
  endforeach()
endif()
