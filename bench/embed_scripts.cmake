# Writes the bench's programs in other languages as C++ strings, into the current directory.
cmake_minimum_required(VERSION 4.4)
foreach(script IN LISTS SCRIPTS)
  cmake_path(GET script FILENAME name)
  string(REPLACE . _ variable ${name})
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${script} ${variable})
endforeach()
file(CONFIGURE OUTPUT mirror_python_reads_py.inc
  CONTENT "R\"script(@mirror_python_reads_py@)script\"" @ONLY)
file(CONFIGURE OUTPUT mirror_python_py.inc CONTENT "R\"script(@mirror_python_py@)script\"" @ONLY)
configure_file(${CMAKE_CURRENT_LIST_DIR}/drills/service_scripts.cc.in service_scripts.cc @ONLY)
