"""What several workers and a distant server cost."""
