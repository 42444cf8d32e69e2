// Optimized copies of the templates in which tests spend the most time. Every test program links
// them first. Otherwise the copies that a test compiles with -O0 would be used, also by the code
// that it tests and by shared libraries such as RocksDB.
#include <string>
#include <string_view>

template class std::basic_string<char>;
template class std::basic_string_view<char>;
