# Installs the Python module, which wraps libholdfast.so:
#   cmake --install build --component holdfast_python --prefix DIR
# The default is Debian's directory for every Python 3 of the system. The variable is a STRING,
# because -D would make a PATH absolute.
set(HOLDFAST_PYTHON_DIR lib/python3/dist-packages/holdfast
    CACHE STRING "Where the Python module is installed, under the prefix")
install(DIRECTORY holdfast/ DESTINATION ${HOLDFAST_PYTHON_DIR} COMPONENT holdfast_python
        PATTERN __pycache__ EXCLUDE)
