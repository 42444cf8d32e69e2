# Members and clients at several sites, with a packet relay between them.
foreach(subject members clients placement doctor)
  holdfast_python_test(providers_${subject}_test process REAL_TIME ${subject}_test.py
    ${CMAKE_BINARY_DIR})
endforeach()
