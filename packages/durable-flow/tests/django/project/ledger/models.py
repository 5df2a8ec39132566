from django.db import models


class Entry(models.Model):
    text = models.TextField(unique=True)


class Remark(models.Model):
    entry = models.ForeignKey(Entry, models.CASCADE)
