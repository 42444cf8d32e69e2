# The Python module over libholdfast.so: cmake --install build --component holdfast_python --prefix DIR
# Debian's folder for every Python 3 of the system. A STRING: -D would make a PATH absolute.
set(HOLDFAST_PYTHON_DIR lib/python3/dist-packages/holdfast
    CACHE STRING "Where the Python module is installed, under the prefix")
install(DIRECTORY holdfast/ DESTINATION ${HOLDFAST_PYTHON_DIR} COMPONENT holdfast_python
        PATTERN __pycache__ EXCLUDE)
