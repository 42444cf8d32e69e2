# A service's own project, which gets the client library from a git URL. `./dev embed` builds it.
cmake_minimum_required(VERSION 4.4)
project(service LANGUAGES C CXX)

include(FetchContent)
FetchContent_Declare(holdfast GIT_REPOSITORY ${HOLDFAST_URL} GIT_TAG ${HOLDFAST_COMMIT})
FetchContent_MakeAvailable(holdfast)

add_executable(edge_service ${holdfast_SOURCE_DIR}/client/examples/edge_service.cc)
target_link_libraries(edge_service PRIVATE holdfast::holdfast)

# For outage_test.py.
set_target_properties(holdfast-fake-store PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
add_dependencies(edge_service holdfast-fake-store)
