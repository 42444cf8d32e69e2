# Generates the source file that embeds the web UI's files, as declared in page_bytes.h:
#   cmake -DPAGE=FOLDER -DOUTPUT=FILE -P page_bytes.cmake
set(names kPageHtml kPageCss kPageScript kPageRolloutsScript)
set(files index.html ui.css ui.js rollouts.js)
string(REPEAT "...." 24 line)
set(source "#include \"server/ui/page_bytes.h\"\n\nnamespace holdfast::server {\n")
foreach(name file IN ZIP_LISTS names files)
  file(READ ${PAGE}/${file} hex HEX)
  string(LENGTH "${hex}" digits)
  math(EXPR size "${digits} / 2")
  # Escapes every byte, so that none can end the literal or extend the escape before it.
  string(REGEX REPLACE "(..)" "\\\\x\\1" text "${hex}")
  string(REGEX REPLACE "(${line})" "\\1\"\n    \"" text "${text}")
  string(APPEND source "\nextern constinit const std::string_view ${name}(\n    \"${text}\", ${size});\n")
endforeach()
file(WRITE ${OUTPUT} "${source}\n}  // namespace holdfast::server\n")
