# Each public header compiles by itself, and needs no other header of the source tree. `./dev lint`
# builds this target. Its option -O0 also keeps the precompiled headers away.
set(include ${PROJECT_SOURCE_DIR}/client/include)
file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE ${include} ${include}/*.h)
add_library(holdfast_public_headers OBJECT EXCLUDE_FROM_ALL)
foreach(header IN LISTS headers)
  file(CONFIGURE OUTPUT ${header}.cc CONTENT "#include <${header}>\n")
  target_sources(holdfast_public_headers PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/${header}.cc)
endforeach()
target_include_directories(holdfast_public_headers PRIVATE ${include})
set_target_properties(holdfast_public_headers PROPERTIES CXX_STANDARD 20)  # As a service may have.
target_compile_options(holdfast_public_headers PRIVATE -O0 -g0)
target_link_libraries(holdfast_public_headers PRIVATE holdfast_warnings)

holdfast_python_test(lint_test deploy DETERMINISTIC lint_test.py)
