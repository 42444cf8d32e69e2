# Generates the source file that embeds the web UI's files, as declared in page_bytes.h:
#   cmake -DPAGE=FOLDER -DOUTPUT=FILE -P page_bytes.cmake
file(GLOB files RELATIVE ${PAGE} ${PAGE}/*.html ${PAGE}/*.css ${PAGE}/*.js)
string(REPEAT "...." 24 line)
foreach(file IN LISTS files)
  file(READ ${PAGE}/${file} hex HEX)
  string(LENGTH "${hex}" digits)
  math(EXPR size "${digits} / 2")
  # Escapes every byte, so that none can end the literal or extend the escape before it.
  string(REGEX REPLACE "(..)" "\\\\x\\1" text "${hex}")
  string(REGEX REPLACE "(${line})" "\\1\"\n    \"" text "${text}")
  string(APPEND entries "  {\"${file}\", {\n    \"${text}\", ${size}}},\n")
endforeach()
file(WRITE ${OUTPUT} "#include \"server/ui/page_bytes.h\"

std::span<const holdfast::server::PageFile> holdfast::server::PageFiles() {
  static constexpr PageFile kFiles[] = {\n${entries}};
  return kFiles;
}
")
