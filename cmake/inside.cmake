# Configures Holdfast as a subproject of another CMake project. The top CMakeLists.txt includes this
# file. Variables and options that are set here apply only to Holdfast's directory.

# The parent project's warning flags, including -Werror, are meant for its own code.
add_compile_options(-w)
# cmake/units.cmake decides which sources can be compiled together.
set(CMAKE_UNITY_BUILD OFF)

# Targets that the parent project does not link are neither built nor installed.
foreach(folder base api protocol client)
  add_subdirectory(${folder} EXCLUDE_FROM_ALL)
endforeach()
# Also hides the warnings in Holdfast's public headers from the parent project.
set_target_properties(holdfast_client holdfast_c holdfast_testing PROPERTIES SYSTEM ON)

include(cmake/units.cmake)
