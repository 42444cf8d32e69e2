#include "base/address_book.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

#include <atomic>
#include <future>

namespace holdfast::base {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr absl::Duration kLongMaxWait = absl::Hours(1);

TEST(AddressBook, PrefersAFreshLookupAndFallsBackToTheLastOne) {
  const auto answer = std::make_shared<HostAddresses>(absl::NotFoundError("no DNS"));
  AddressBook book([answer](const std::string&) { return *answer; });
  EXPECT_TRUE(absl::IsNotFound(book.Resolve("a", absl::ZeroDuration()).status()));
  book.Load("a 10.0.0.1\n");
  EXPECT_THAT(*book.Resolve("a", kLongMaxWait), ElementsAre("10.0.0.1"));
  *answer = std::vector<std::string>{"10.0.0.2", "::2"};
  EXPECT_THAT(*book.Resolve("a", kLongMaxWait), ElementsAre("10.0.0.2", "::2"));
  *answer = absl::NotFoundError("no DNS");
  EXPECT_THAT(*book.Resolve("a", kLongMaxWait), ElementsAre("10.0.0.2", "::2"));
  EXPECT_EQ(book.Encode(), "a 10.0.0.2 ::2\n");
}

TEST(AddressBook, ALookupThatHangsIsSharedAndNotWaitedFor) {
  std::promise<HostAddresses> answer;
  const auto lookups = std::make_shared<std::atomic<int>>(0);
  AddressBook book([lookups, later = answer.get_future().share()](const std::string&) {
    ++*lookups;
    return later.get();
  });
  book.Load("a 10.0.0.1");
  for (int i = 0; i < 10; ++i) {
    EXPECT_THAT(*book.Resolve("a", absl::ZeroDuration()), ElementsAre("10.0.0.1"));
  }
  EXPECT_LE(*lookups, 1);
  answer.set_value(std::vector<std::string>{"10.0.0.2"});
  EXPECT_THAT(*book.Resolve("a", kLongMaxWait), ElementsAre("10.0.0.2"));
}

TEST(AddressBook, NumericHostsAreNeitherLookedUpNorCached) {
  AddressBook book([](const std::string&) -> HostAddresses { return absl::NotFoundError(""); });
  EXPECT_THAT(*book.Resolve("::1", kLongMaxWait), ElementsAre("::1"));
  EXPECT_EQ(book.Encode(), "");
}

TEST(AddressBook, LoadsWhatItCanReadAndStaysBounded) {
  AddressBook book;
  book.Load("a 10.0.0.1 junk\r\n\n\xff\xfe\nb\na 10.0.0.9\n");
  EXPECT_EQ(book.Encode(), "a 10.0.0.1\n");
  for (size_t i = 0; i < AddressBook::kNamesMax; ++i) {
    EXPECT_THAT(book.Remembered("a"), ElementsAre("10.0.0.1"));
    book.Load(fmt::format("host{} 10.0.0.2", i));
  }
  EXPECT_THAT(book.Remembered("a"), ElementsAre("10.0.0.1"));
  EXPECT_THAT(book.Remembered("host0"), IsEmpty());
}

}  // namespace
}  // namespace holdfast::base
