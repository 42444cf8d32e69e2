// What the tests of LastGood share.
#pragma once

#include <string>

#include <gtest/gtest.h>

#include "client/disk/last_good.h"
#include "tests/client/cache_fixture.h"

namespace holdfast::internal::last_good_test {

inline const test::Records kOld = {{"/config/a", "1"}, {"/config/b", std::string("\0\xff", 2)}};
inline const test::Records kNew = {{"/config/a", "2"}, {"/config/c", ""}};

inline Suspect Put(const std::string& key, const std::string& value) {
  return {key, protocol::DigestOfContent(key, value)};
}

class LastGoodTest : public test::CacheTest {
 protected:
  // kOld at 10, then kNew at 20, both good.
  void WriteTwo() {
    auto last_good = Open();
    ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
    ASSERT_TRUE(Write(*last_good, kNew, InfoAt(20)).ok());
  }
  absl::StatusOr<Loaded> Load() { return Open()->Load(nullptr); }
  std::string Newest() { return dir_.path() + "/" + Generations().back(); }
};

}  // namespace holdfast::internal::last_good_test
