"""The macros of the Tidemark adapter."""

import os

PACKAGE_PATH = os.path.dirname(__file__)
