# Builds the wheel's C library, for `./dev wheel` and for `pip install` from source. Holdfast is a
# subproject here, so only the client's dependencies are needed.
cmake_minimum_required(VERSION 4.4)
project(holdfast_wheel C CXX)
cmake_path(SET source NORMALIZE ${CMAKE_CURRENT_SOURCE_DIR}/../..)
string(REGEX REPLACE "/$" "" source ${source})

# These are the options of the ordinary build, without debug information.
add_compile_options(-O2 -fno-omit-frame-pointer -fno-plt -fno-semantic-interposition
  -ffile-prefix-map=${source}=. -ffile-prefix-map=${CMAKE_BINARY_DIR}=build)
include(${source}/cmake/compile_jobs.cmake)
find_program(CMAKE_CXX_COMPILER_LAUNCHER ccache)
if(NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER "")
endif()

# A dependency sets this later, so a second run of CMake would otherwise change every command.
set(THREADS_PREFER_PTHREAD_FLAG ON)

include(CheckCXXSymbolExists)
set(CMAKE_REQUIRED_LIBRARIES pthread)
check_cxx_symbol_exists(pthread_cond_clockwait pthread.h HAS_CLOCKWAIT)
unset(CMAKE_REQUIRED_LIBRARIES)
if(NOT HAS_CLOCKWAIT)
  add_compile_options(-include ${CMAKE_CURRENT_SOURCE_DIR}/clockwait.h)
  add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
endif()

add_subdirectory(${source} holdfast)

if(NOT HAS_CLOCKWAIT)
  target_sources(holdfast_c PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/clockwait.cc)
  target_include_directories(holdfast_c PRIVATE ${source})
  target_link_libraries(holdfast_c PRIVATE ${CMAKE_DL_LIBS})
endif()
