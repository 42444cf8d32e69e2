#include "tests/scratch_dir.h"

#include <gtest/gtest.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <list>
#include <mutex>

namespace holdfast {
namespace {

class ScratchDirsOfCase : public testing::EmptyTestEventListener {
 public:
  std::string Add() {
    const std::lock_guard lock(mutex_);
    return dirs_.emplace_back().path();
  }

 private:
  void OnTestEnd(const testing::TestInfo&) override {
    const std::lock_guard lock(mutex_);
    dirs_.clear();
  }

  std::mutex mutex_;
  std::list<ScratchDir> dirs_;
};

}  // namespace

ScratchDir::ScratchDir() : ScratchDir(testing::TempDir()) {}

// The name is short, because the path of a socket is limited to 107 bytes.
ScratchDir::ScratchDir(const std::string& parent)
    : path_(std::filesystem::path(parent) / "test-XXXXXX") {
  if (mkdtemp(path_.data()) == nullptr) {
    std::perror(path_.c_str());
    std::abort();
  }
}

ScratchDir::~ScratchDir() {
  const testing::UnitTest& program = *testing::UnitTest::GetInstance();
  if (program.current_test_info() != nullptr ? testing::Test::HasFailure() : program.Failed()) {
    std::cout << "The files of the failed test are in " << path_ << "." << std::endl;
    return;
  }
  std::error_code ignored;
  std::filesystem::remove_all(path_, ignored);
}

std::string NewScratchDir() {
  static ScratchDirsOfCase* const dirs = [] {
    auto* const listener = new ScratchDirsOfCase;
    testing::UnitTest::GetInstance()->listeners().Append(listener);  // It takes ownership.
    return listener;
  }();
  return dirs->Add();
}

}  // namespace holdfast
