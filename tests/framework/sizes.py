"""How much the long checks repeat."""

import os

# Set by `.ci/long --full`, which runs weekly. A release runs the same scenarios, for less time and on fewer setups.
IS_FULL = bool(os.environ.get("LONG_FULL"))
