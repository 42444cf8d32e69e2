# Holdfast as a part of another project; the top CMakeLists.txt includes this. Variables and options
# that are set here end with this folder.

# That project's warnings, even as errors, are for its own code.
add_compile_options(-w)
# cmake/units.cmake knows which sources go together.
set(CMAKE_UNITY_BUILD OFF)

# What nobody links is neither built nor installed.
foreach(folder base api protocol client)
  add_subdirectory(${folder} EXCLUDE_FROM_ALL)
endforeach()
# The warnings in public headers are ours as well.
set_target_properties(holdfast_client holdfast_c holdfast_testing PROPERTIES SYSTEM ON)

include(cmake/units.cmake)
