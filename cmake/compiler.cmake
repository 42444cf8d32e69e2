# Refuses a compiler that is too old, before it can fail on some line of the sources.
block()
  set(oldest_GNU 16)
  if(CMAKE_CROSSCOMPILING)
    set(oldest_GNU 15)  # conda-forge has no later one for ARM64.
  endif()
  set(oldest_Clang 22)
  set(oldest ${oldest_${CMAKE_CXX_COMPILER_ID}})
  if(oldest AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS oldest)
    message(FATAL_ERROR "Holdfast needs GCC ${oldest_GNU} or clang ${oldest_Clang}, or a later "
      "release, but ${CMAKE_CXX_COMPILER} is version ${CMAKE_CXX_COMPILER_VERSION}. Name another "
      "compiler in CC and CXX, or let ./dev install one: see docs/run/build.md.")
  endif()
endblock()
