// Command lines that holdfastctl prints for people to copy.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::ctl {

// One word that a shell reads as `bytes`, and that has nothing hidden in it: what nobody can see
// stands as $'\x1b'. No argument can hold a zero byte.
std::string ShellWord(std::string_view bytes);

// "`command` PREFIX `options`", or "`command` `options` -- PREFIX" where the prefix would be taken
// for an option. Only `prefix` is quoted here.
std::string ShellLine(std::string_view command, std::string_view prefix, std::string_view options);

}  // namespace holdfast::ctl
