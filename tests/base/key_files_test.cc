#include "protocol/key_files.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>

#include "tests/scratch_dir.h"

namespace holdfast::key_files {
namespace {

using namespace std::string_literals;

TEST(KeyFiles, APathBeginsAfterTheLastSlashOfThePrefix) {
  EXPECT_EQ(PathOfKey("/a/", "/a/b/c").value(), "b/c");
  EXPECT_EQ(PathOfKey("/a/b", "/a/b/c").value(), "b/c");
  EXPECT_EQ(PathOfKey("app", "app.conf").value(), "app.conf");
  EXPECT_EQ(PathOfKey("/a/", "/a/..b/-c $(d)").value(), "..b/-c $(d)");
}

TEST(KeyFiles, NoKeyLeadsOutsideTheDirectory) {
  for (const std::string& path : {"../x"s, "b/../../x"s, "/etc/x"s, "b//c"s, "b/"s, ""s, "."s,
                                  "b/./c"s, "b\0c"s, std::string(kFileNameBytesMax + 1, 'n')}) {
    const std::string key = "/a/" + path;
    EXPECT_TRUE(absl::IsInvalidArgument(PathOfKey("/a/", key).status())) << path;
  }
}

TEST(KeyFiles, AKeyCannotBeBothAFileAndADirectory) {
  // Another key sorts between the two.
  EXPECT_THAT(CheckKeyFiles("/a/", {{"/a/b", ""}, {"/a/b.txt", ""}, {"/a/b/c", ""}}).ToString(),
              testing::HasSubstr("/a/b"));
}

TEST(KeyFiles, ValuesAreWrittenByteForByte) {
  const std::string directory = NewScratchDir();
  const std::string value = "\xEF\xBB\xBF\r\n\0"s;
  EXPECT_TRUE(
      WriteKeyFiles(directory, "/a/", {{"/a/b/c/d", value}, {"/a/b/e", ""}}, {S_IRUSR | S_IWUSR})
          .ok());
  std::ifstream file(directory + "/b/c/d");
  EXPECT_EQ(std::string(std::istreambuf_iterator<char>(file), {}), value);
  EXPECT_EQ(std::filesystem::status(directory + "/b/c").permissions(),
            std::filesystem::perms::owner_all);
  EXPECT_EQ(std::filesystem::file_size(directory + "/b/e"), 0);
}

}  // namespace
}  // namespace holdfast::key_files
