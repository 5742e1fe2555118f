"""Operations on a node and its data folder. The commands print and prompt."""
