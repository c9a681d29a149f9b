"""One module for each page of the manual. `run` imports them all."""
