// Stops the build with a gRPC on which the library's use of its private parts was never tested. A
// changed layout would corrupt memory in the user's process. Every file with such a use includes
// this header, and decision 025 lists them.
#pragma once

#include <grpcpp/version_info.h>

#if !defined(HOLDFAST_ALLOW_UNTESTED_GRPC) && \
    (GRPC_CPP_VERSION_MAJOR != 1 || GRPC_CPP_VERSION_MINOR < 51 || GRPC_CPP_VERSION_MINOR > 83)
#error "Only gRPC 1.51 to 1.83 is tested. To overrule, set -DHOLDFAST_ALLOW_UNTESTED_GRPC=ON."
#endif
