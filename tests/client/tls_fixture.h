// A CA and a client's three files, in a folder of the test's own.
#pragma once

#include <unistd.h>

#include <filesystem>
#include <string>

#include <gtest/gtest.h>

#include "bench/cluster/certificates.h"
#include "holdfast/options.h"

namespace holdfast::test {

class WithTlsFiles : public ::testing::Test {
 protected:
  ~WithTlsFiles() override { std::filesystem::remove_all(dir_); }

  const std::string dir_ = ::testing::TempDir() + "holdfast-client-tls-" + std::to_string(getpid());
  const Authority ca_{dir_};
  // Whatever is issued as "client" takes its place.
  const Credentials own_ = ca_.Client("client");
  TlsOptions tls_{.ca_file = ca_.ca_file(), .cert_file = own_.cert_file, .key_file = own_.key_file};
};

}  // namespace holdfast::test
