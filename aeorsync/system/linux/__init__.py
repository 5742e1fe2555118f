"""The parts for Linux. Other Unix systems use them too, through their fallbacks."""
