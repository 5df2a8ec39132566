from django.db import models


class Account(models.Model):
    email: models.EmailField[str, str] = models.EmailField(unique=True)
    is_active: models.BooleanField[bool, bool] = models.BooleanField(default=True)


class Invoice(models.Model):
    account: models.ForeignKey[Account, Account] = models.ForeignKey(Account, models.CASCADE)
    is_paid: models.BooleanField[bool, bool] = models.BooleanField(default=False)
