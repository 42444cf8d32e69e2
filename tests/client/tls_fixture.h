// A fixture for the client's TLS tests. It creates a CA and a client certificate with its key in a
// temporary directory, and `tls_` names those three files.
#pragma once

#include <string>

#include <gtest/gtest.h>

#include "bench/cluster/certificates.h"
#include "holdfast/options.h"
#include "tests/scratch_dir.h"

namespace holdfast::test {

class WithTlsFiles : public ::testing::Test {
 protected:
  const std::string dir_ = NewScratchDir();
  const Authority ca_{dir_};
  // A certificate that a test issues under the name "client" overwrites these files.
  const Credentials own_ = ca_.Client("client");
  TlsOptions tls_{.ca_file = ca_.ca_file(), .cert_file = own_.cert_file, .key_file = own_.key_file};
};

}  // namespace holdfast::test
