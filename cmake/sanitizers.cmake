# The compiler's options for HOLDFAST_SANITIZE=address or thread (./dev sanitize).
if(NOT HOLDFAST_SANITIZE MATCHES "^(address|thread)$")
  return()
endif()

# Warnings are left to the ordinary build, because instrumented code gets false ones from gcc.
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O1 -g1 -fno-omit-frame-pointer -w")
# With the sanitizer's macro, the headers of Abseil, gRPC and Protobuf lay out their types
# differently than Debian's libraries do.
string(TOUPPER ${HOLDFAST_SANITIZE} holdfast_sanitizer)
string(APPEND CMAKE_CXX_FLAGS " -U__SANITIZE_${holdfast_sanitizer}__")
if(HOLDFAST_SANITIZE STREQUAL thread)
  string(APPEND CMAKE_CXX_FLAGS " -D_GLIBCXX_TSAN=1")  # std::shared_ptr needs to know.
endif()
